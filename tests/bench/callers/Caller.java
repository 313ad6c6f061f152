import io.distkv.ffi.Consistency;
import io.distkv.java.DistkvClient;
import io.distkv.java.ReadOptions;

import redis.clients.jedis.Jedis;
import redis.clients.jedis.Transaction;

import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;

/** Makes the calls of everyday.py from Java. caller.py describes the arguments and the input. */
public final class Caller {
    private static final Random RANDOM = new Random();
    private static final long[] TIMES = new long[1 << 20];

    /** For a scan or a count, the only key is the prefix. */
    private interface Call {
        Object run(byte[][] keys, byte[] value) throws Exception;
    }

    private static Map<String, Call> distkvCalls(String location) {
        DistkvClient db = DistkvClient.connect(location);
        ReadOptions lease = new ReadOptions().consistency(Consistency.LEASE);
        Map<String, Call> calls = new HashMap<>();
        calls.put("get", (keys, value) -> db.get(keys[0]));
        calls.put("lease_get", (keys, value) -> db.get(keys[0], lease));
        calls.put("get_many", (keys, value) -> db.getMany(Arrays.asList(keys)));
        calls.put("scan", (keys, value) -> db.scan(keys[0]).toList());
        calls.put("count", (keys, value) -> db.count(keys[0]));
        calls.put("put", (keys, value) -> db.put(keys[0], value));
        calls.put(
                "transaction",
                (keys, value) ->
                        db.transact(
                                transaction -> {
                                    byte[][] values = {
                                        transaction.get(keys[0]), transaction.get(keys[1])
                                    };
                                    transaction.put(keys[0], values[1]);
                                    transaction.put(keys[1], values[0]);
                                    return values;
                                }));
        return calls;
    }

    /** Runs a statement, reads all columns of its rows, and returns the last one. */
    private static byte[] run(PreparedStatement statement, byte[]... parameters)
            throws SQLException {
        for (int i = 0; i < parameters.length; i++) {
            statement.setBytes(i + 1, parameters[i]);
        }
        byte[] last = null;
        if (statement.execute()) {
            try (ResultSet rows = statement.getResultSet()) {
                int columns = rows.getMetaData().getColumnCount();
                while (rows.next()) {
                    for (int i = 1; i <= columns; i++) {
                        last = rows.getBytes(i);
                    }
                }
            }
        }
        return last;
    }

    private static byte[] endOf(byte[] prefix) {
        byte[] end = Arrays.copyOf(prefix, prefix.length + 1);
        end[prefix.length] = '~';
        return end;
    }

    private static Map<String, Call> sqliteCalls(String path) throws SQLException {
        Connection db = DriverManager.getConnection("jdbc:sqlite:" + path + "?synchronous=FULL");
        PreparedStatement begin = db.prepareStatement("BEGIN IMMEDIATE");
        PreparedStatement commit = db.prepareStatement("COMMIT");
        PreparedStatement get = db.prepareStatement("SELECT value FROM kv WHERE key = ?");
        PreparedStatement many =
                db.prepareStatement("SELECT key, value FROM kv WHERE key IN (?,?,?,?,?,?,?,?,?,?)");
        PreparedStatement scan =
                db.prepareStatement("SELECT key, value FROM kv WHERE key >= ? AND key < ?");
        PreparedStatement count =
                db.prepareStatement("SELECT count(*) FROM kv WHERE key >= ? AND key < ?");
        PreparedStatement put = db.prepareStatement("REPLACE INTO kv VALUES (?, ?)");
        Map<String, Call> calls = new HashMap<>();
        calls.put("get", (keys, value) -> run(get, keys));
        calls.put("get_many", (keys, value) -> run(many, keys));
        calls.put("scan", (keys, value) -> run(scan, keys[0], endOf(keys[0])));
        calls.put("count", (keys, value) -> run(count, keys[0], endOf(keys[0])));
        calls.put("put", (keys, value) -> run(put, keys[0], value));
        calls.put(
                "transaction",
                (keys, value) -> {
                    run(begin);
                    byte[][] values = {run(get, keys[0]), run(get, keys[1])};
                    run(put, keys[0], values[1]);
                    run(put, keys[1], values[0]);
                    return run(commit);
                });
        return calls;
    }

    private static Map<String, Call> valkeyCalls(int port) {
        Jedis server = new Jedis("127.0.0.1", port, 30_000);
        Map<String, Call> calls = new HashMap<>();
        calls.put("get", (keys, value) -> server.get(keys[0]));
        calls.put("lease_get", calls.get("get"));
        calls.put("put", (keys, value) -> server.set(keys[0], value));
        calls.put(
                "transaction",
                (keys, value) -> {
                    server.watch(keys);
                    byte[][] values = {server.get(keys[0]), server.get(keys[1])};
                    Transaction transaction = server.multi();
                    transaction.set(keys[0], values[1]);
                    transaction.set(keys[1], values[0]);
                    return transaction.exec();
                });
        return calls;
    }

    private static byte[][] chooseKeys(String name, int keys) {
        byte[][] chosen =
                new byte[name.equals("get_many") ? 10 : name.equals("transaction") ? 2 : 1][];
        int length = name.equals("scan") ? 10 : name.equals("count") ? 9 : 12;
        for (int i = 0; i < chosen.length; i++) {
            int number =
                    name.equals("mixed")
                            ? (int) Math.pow(keys, RANDOM.nextDouble()) - 1
                            : RANDOM.nextInt(keys);
            String key = "key/" + Integer.toString(100_000_000 + number).substring(1);
            chosen[i] = key.substring(0, length).getBytes(StandardCharsets.UTF_8);
        }
        return chosen;
    }

    private static String turn(
            Map<String, Call> calls, String name, long milliseconds, int keys, int valueBytes)
            throws Exception {
        byte[] value = new byte[valueBytes];
        RANDOM.nextBytes(value);
        long start = System.nanoTime();
        long ended = start;
        int count = 0;
        while (count < 3 || (ended - start < milliseconds * 1_000_000 && count < TIMES.length)) {
            Call call =
                    calls.get(
                            !name.equals("mixed")
                                    ? name
                                    : RANDOM.nextInt(100) == 0 ? "put" : "lease_get");
            byte[][] chosen = chooseKeys(name, keys);
            long began = System.nanoTime();
            call.run(chosen, value);
            ended = System.nanoTime();
            TIMES[count++] = ended - began;
        }
        Arrays.sort(TIMES, 0, count);
        return TIMES[count / 2] + " " + 1e9 * count / (ended - start);
    }

    public static void main(String[] args) throws Exception {
        Map<String, Call> ours = distkvCalls(args[0]);
        Map<String, Call> peer =
                args[1].matches("\\d+")
                        ? valkeyCalls(Integer.parseInt(args[1]))
                        : sqliteCalls(args[1]);
        System.out.println("ready");
        Scanner input = new Scanner(System.in);
        while (input.hasNext()) {
            Map<String, Call> calls = input.next().equals("distkv") ? ours : peer;
            System.out.println(
                    turn(calls, input.next(), input.nextLong(), input.nextInt(), input.nextInt()));
        }
    }
}
