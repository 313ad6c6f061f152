// This program calls distkv with @grpc/grpc-js and the code that protoc generates.

import { type ServiceError, compressionAlgorithms, credentials, status } from "@grpc/grpc-js";

import { ClusterClient, type GetStatusResponse, memberStateToJSON } from "./gen/distkv/v1/cluster";
import { CoordinationClient, WatchRequest, type WatchResponse } from "./gen/distkv/v1/coordination";
import {
  BatchRequest,
  type BatchResponse,
  type Entry,
  GetRequest,
  type GetResponse,
  KvClient,
  PutRequest,
  type PutResponse,
  ScanRequest,
  type ScanResponse,
} from "./gen/distkv/v1/kv";

const PREFIX = "grpc-example/";
// The largest response that a node sends.
const MAX_RESPONSE_BYTES = 20 * 1024 * 1024 + 512 * 1024;

function key(name: string): Buffer {
  return Buffer.from(PREFIX + name);
}

/** Turns a unary call into a promise. */
function unary<T>(start: (done: (error: ServiceError | null, response: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => start((error, response) => (error ? reject(error) : resolve(response))));
}

function put(kv: KvClient, name: string, value: Buffer, ifRevision?: bigint): Promise<PutResponse> {
  return unary((done) => kv.put(PutRequest.create({ key: key(name), value, ifRevision }), done));
}

async function get(kv: KvClient, name: string): Promise<Entry> {
  const { entry } = await unary<GetResponse>((done) => kv.get(GetRequest.create({ key: key(name) }), done));
  if (!entry) throw new Error(`key not found: ${key(name)}`);
  return entry;
}

/** Returns the name of a call's status code. Errors other than the expected one are thrown. */
async function statusName(call: Promise<unknown>, expected: status): Promise<string> {
  try {
    await call;
    return status[status.OK];
  } catch (error) {
    if ((error as ServiceError).code !== expected) throw error;
    return status[expected];
  }
}

async function putAndGet(kv: KvClient): Promise<void> {
  await put(kv, "fruit", Buffer.from("apple"));
  console.log(`get: ${(await get(kv, "fruit")).value}`);
}

async function conditionalPut(kv: KvClient): Promise<void> {
  const { revision } = await get(kv, "fruit");
  // The first put changes the revision, so the second fails.
  for (const value of ["pear", "plum"]) {
    const result = await statusName(put(kv, "fruit", Buffer.from(value), revision), status.ABORTED);
    console.log(`conditional put of ${value}: ${result}`);
  }
}

async function scan(kv: KvClient): Promise<void> {
  const changes = Array.from({ length: 2500 }, (_, i) => ({
    key: key(`item/${String(i).padStart(4, "0")}`),
    value: Buffer.from("in stock"),
  }));
  const { results } = await unary<BatchResponse>((done) => kv.batch(BatchRequest.create({ changes }), done));
  for (const { problem } of results) {
    if (problem) throw new Error(problem.message);
  }

  const stream: AsyncIterable<ScanResponse> = kv.scan(ScanRequest.create({ prefix: key("item/") }));
  let keys = 0;
  let pages = 0;
  for await (const page of stream) {
    keys += page.pairs.length;
    pages += 1;
  }
  console.log(`scan: ${keys} keys in ${pages} pages`);
}

async function watch(kv: KvClient, coordination: CoordinationClient): Promise<void> {
  const stream = coordination.watch(WatchRequest.create({ key: key("light") }));
  let active = false;
  try {
    for await (const { events } of stream as AsyncIterable<WatchResponse>) {
      // The first response confirms that the watch is active.
      if (!active) await put(kv, "light", Buffer.from("green"));
      active = true;
      if (events[0]) {
        console.log(`watch: ${events[0].key} = ${events[0].value}`);
        return;
      }
    }
  } finally {
    stream.cancel();
  }
}

async function showStatus(cluster: ClusterClient): Promise<void> {
  const { node, members } = await unary<GetStatusResponse>((done) => cluster.getStatus({}, done));
  console.log(`status: ${node?.partitions} partitions`);
  for (const member of members) {
    console.log(`member: ${member.address} ${memberStateToJSON(member.state)}`);
  }
}

async function compressedPut(kv: KvClient, gzipKv: KvClient): Promise<void> {
  await put(gzipKv, "compressed", Buffer.alloc(100_000, "text"));
  console.log(`gzip: ${(await get(kv, "compressed")).value.length} bytes stored`);
}

async function largeValue(kv: KvClient, largeKv: KvClient): Promise<void> {
  const value = Buffer.alloc(6 * 1024 * 1024, "data");
  await put(kv, "large", value);
  console.log(`6 MiB with the default limit: ${await statusName(get(kv, "large"), status.RESOURCE_EXHAUSTED)}`);

  const entry = await get(largeKv, "large");
  if (!entry.value.equals(value)) throw new Error("the value read differs from the value written");
  console.log(`6 MiB with a raised limit: ${entry.value.length} bytes read`);
}

async function main(args: string[]): Promise<void> {
  const [address] = args;
  if (!address || args.length !== 1) throw new Error("usage: node build/main.js HOST:PORT");
  const plaintext = credentials.createInsecure();
  const kv = new KvClient(address, plaintext);
  const coordination = new CoordinationClient(address, plaintext);
  const cluster = new ClusterClient(address, plaintext);
  // Compression and the receive limit are options of a client, not of a call.
  const gzipKv = new KvClient(address, plaintext, { "grpc.default_compression_algorithm": compressionAlgorithms.gzip });
  const largeKv = new KvClient(address, plaintext, { "grpc.max_receive_message_length": MAX_RESPONSE_BYTES });
  try {
    await putAndGet(kv);
    await conditionalPut(kv);
    await scan(kv);
    await watch(kv, coordination);
    await showStatus(cluster);
    await compressedPut(kv, gzipKv);
    await largeValue(kv, largeKv);
  } finally {
    for (const client of [kv, coordination, cluster, gzipKv, largeKv]) client.close();
  }
}

main(process.argv.slice(2)).catch((error: Error) => {
  console.error(error.message);
  process.exitCode = 1;
});
