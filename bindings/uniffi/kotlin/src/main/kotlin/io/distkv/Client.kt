package io.distkv

import io.distkv.ffi.AccessChange
import io.distkv.ffi.ClientHandle
import io.distkv.ffi.ClientOptions
import io.distkv.ffi.ScanOptions
import io.distkv.ffi.TuningChange
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlin.experimental.ExperimentalTypeInference
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/**
 * A handle with the verbs: over a node in this process ([Node.client], [open]) or over the network ([connect]).
 *
 * Any thread and any coroutine may use it, any number at once. A coroutine that is cancelled gives its call up; a change
 * may have been made all the same. Every call throws [DistkvException] when it fails, and takes no longer than its
 * `timeout`, the client's own if there is none. Keys have 1 byte to 16 KiB, values up to 8 MiB.
 *
 * Keys and values are bytes. Wherever one is wanted a [String] goes in, too, as UTF-8; what comes back is always bytes.
 *
 * @property timeout how long a call may take that does not say so itself.
 */
@OptIn(ExperimentalTypeInference::class) // for declaring what is chosen by the result of a lambda; to call it takes nothing
public class Client internal constructor(
    override val handle: ClientHandle,
    public val timeout: Duration = TIMEOUT,
    /** The node that it was made from: it is to be closed with the JVM, and so must not be collected before. */
    @Suppress("unused") private val node: Node? = null,
) : Partitions(), AutoCloseable {
    private val direct = Direct(handle)

    /** The value of a key; `null` if it is absent. */
    public suspend fun get(
        key: ByteArray,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): ByteArray? = getEntry(key, consistency, prefer, timeout)?.value

    /** The same for text. */
    public suspend fun get(
        key: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): ByteArray? = get(key.utf8(), consistency, prefer, timeout)

    /** The value of a key with the revision that wrote it; `null` if it is absent. */
    public suspend fun getEntry(
        key: ByteArray,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Entry? = direct.get(key, (timeout ?: this.timeout).milliseconds(), consistency, prefer)

    /** The same for text. */
    public suspend fun getEntry(
        key: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Entry? = getEntry(key.utf8(), consistency, prefer, timeout)

    /**
     * Sets the value of a key; the new revision.
     *
     * @param ifRevision only if the key has this revision, 0 for an absent one; otherwise [DistkvException.Conflict].
     * @param ifAbsent only if the key is absent; otherwise [DistkvException.Conflict].
     */
    public suspend fun put(
        key: ByteArray,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = awaited { handle.put(key, value, changing(timeout, ifRevision, ifAbsent)) }

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = put(key.utf8(), value.utf8(), ifRevision, ifAbsent, timeout)

    /** The same for text. */
    public suspend fun put(
        key: String,
        value: ByteArray,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = put(key.utf8(), value, ifRevision, ifAbsent, timeout)

    /** The same for text. */
    public suspend fun put(
        key: ByteArray,
        value: String,
        ifRevision: Long? = null,
        ifAbsent: Boolean = false,
        timeout: Duration? = null,
    ): Long = put(key, value.utf8(), ifRevision, ifAbsent, timeout)

    /** Removes a key; whether it existed. With [ifRevision] only if it has that revision, as for [put]. */
    public suspend fun delete(key: ByteArray, ifRevision: Long? = null, timeout: Duration? = null): Boolean =
        awaited { handle.delete(key, changing(timeout, ifRevision)) }

    /** The same for text. */
    public suspend fun delete(key: String, ifRevision: Long? = null, timeout: Duration? = null): Boolean =
        delete(key.utf8(), ifRevision, timeout)

    /**
     * Reads a value, has [change] make another one of it, and puts that in its place; if somebody else has changed the key
     * meanwhile, all over again with what it has then. The new revision, or `null` if [change] returned `null`, to leave
     * the key as it is.
     *
     * [DistkvException.Conflict] if others came in between for as long as [timeout], or 1000 times.
     *
     * @param change is given the value, `null` for an absent key. It may suspend and use the store. It may be called
     * several times, of which only the last one counts.
     */
    public suspend fun update(
        key: ByteArray,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> ByteArray?,
    ): Long? = native { handle.update(key, changing(timeout)) }.use { runUpdate(it, change) }

    /** The same for text. */
    public suspend fun update(
        key: String,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> ByteArray?,
    ): Long? = update(key.utf8(), timeout, change)

    /** The same for text. */
    @JvmName("updateWithText")
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: ByteArray,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> String?,
    ): Long? {
        val bytes: suspend (ByteArray?) -> ByteArray? = { old -> change(old)?.utf8() }
        return update(key, timeout, bytes)
    }

    /** The same for text. */
    @JvmName("updateWithText")
    @OverloadResolutionByLambdaReturnType
    public suspend fun update(
        key: String,
        timeout: Duration? = null,
        change: suspend (ByteArray?) -> String?,
    ): Long? = update(key.utf8(), timeout, change)

    /**
     * The values of many keys in one call, in their order; `null` for those that are absent. Those of one root partition
     * are of one moment, as far as they take no more than 4 MiB. 10,000 keys and 256 MiB of values at most.
     *
     * If some cannot be read, the first failure is thrown, and its [DistkvException.answers] has the others.
     */
    public suspend fun getMany(
        keys: Iterable<ByteArray>,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): List<ByteArray?> = getMany(keys, false, consistency, prefer, timeout)

    /** The same for text. */
    @JvmName("getManyOfText")
    public suspend fun getMany(
        keys: Iterable<String>,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): List<ByteArray?> = getMany(keys.map(String::utf8), consistency, prefer, timeout)

    /** Sets the values of many keys in one call; the new revision of each. As [batch]. */
    public suspend fun putMany(pairs: Iterable<Pair<ByteArray, ByteArray>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /** The same for text. */
    @JvmName("putManyOfText")
    public suspend fun putMany(pairs: Iterable<Pair<String, String>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /** The same for text. */
    @JvmName("putManyWithTextKeys")
    public suspend fun putMany(pairs: Iterable<Pair<String, ByteArray>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /** The same for text. */
    @JvmName("putManyWithTextValues")
    public suspend fun putMany(pairs: Iterable<Pair<ByteArray, String>>, timeout: Duration? = null): List<Long> =
        putAll(pairs.map { (key, value) -> Change.Put(key, value) }, timeout)

    /**
     * Makes many changes in one call; what each came to, in their order. 10,000 changes and 16 MiB at most.
     *
     * It is atomic within each root partition only. Which keys share one is up to distkv: the changes to them are made
     * in their order and as one step, all or none, and nobody sees a part. Changes to other partitions are steps of their
     * own; some may be made and others not.
     *
     * If some fail, the first failure is thrown, and its [DistkvException.answers] has the others.
     */
    public suspend fun batch(changes: Iterable<Change>, timeout: Duration? = null): List<Changed> =
        batch(changes, false, timeout)

    /**
     * All keys that begin with [prefix] and that lie from [start] on and before [end], in the order of their bytes. It is
     * read page by page as it is collected, each time anew. Each page of a partition is of one moment of that partition,
     * but for large values, which are read when their turn comes; a key that is there all along comes exactly once.
     *
     * @param reverse from the last to the first.
     * @param limit so many at most.
     * @param keysOnly without the values, which are not even sent.
     * @param timeout how long each page may take.
     */
    public fun scan(
        prefix: ByteArray? = null,
        start: ByteArray? = null,
        end: ByteArray? = null,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Flow<Item> {
        val milliseconds = timeout?.milliseconds()
        val options =
            ScanOptions(prefix, start, end, reverse, keysOnly, limit, milliseconds, consistency, prefer)
        return flow {
            native { handle.scan(options) }.use { scan ->
                while (true) {
                    val page = awaited { scan.next() }
                    if (page.isEmpty()) break
                    page.forEach { emit(Item(it.key, it.value, it.revision)) }
                }
            }
        }
    }

    /** All keys that begin with a text. */
    public fun scan(
        prefix: String,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Flow<Item> = scan(prefix.utf8(), null, null, reverse, limit, keysOnly, consistency, prefer, timeout)

    /** All keys from one text on and before another one; `null` for no such bound. */
    public fun scan(
        start: String?,
        end: String?,
        reverse: Boolean = false,
        limit: Long? = null,
        keysOnly: Boolean = false,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Flow<Item> {
        val (from, before) = listOf(start, end).map { it?.utf8() }
        return scan(null, from, before, reverse, limit, keysOnly, consistency, prefer, timeout)
    }

    /**
     * Runs [body] in a strictly serializable transaction, commits its writes atomically and returns its result.
     *
     * If [body] throws, nothing is committed and its exception is rethrown. Cancelling the coroutine commits nothing, unless
     * the commit was already sent.
     *
     * @param timeout covers all attempts. If conflicts last that long, the call throws [DistkvException.Conflict].
     * @param body runs again after a conflict, so it should have no side effects outside the transaction.
     */
    public suspend fun <T> transact(timeout: Duration? = null, body: suspend (Transaction) -> T): T =
        runAttempts(native { handle.beginTransaction(changing(timeout)) }, body)

    /**
     * Applies all [writes] atomically, across partitions, if all [checks] hold. Returns one result per write.
     *
     * If a check fails, nothing is written, and [DistkvException.Conflict.failedCheck] is its index.
     */
    public suspend fun commit(checks: Iterable<Check>, writes: Iterable<Change>, timeout: Duration? = null): List<Changed> =
        commit(checks, writes, timeout, fence = null)

    /**
     * Atomically adds to the decimal integer stored in a key, and returns the new value. An absent key counts as 0.
     *
     * Throws [DistkvException.InvalidArgument] if the stored value is not a decimal integer or the sum overflows.
     */
    public suspend fun increment(key: ByteArray, by: Long = 1, timeout: Duration? = null): Long =
        unlessCancelled { handle.increment(key, by, changing(timeout)) }

    /** The same for text. */
    public suspend fun increment(key: String, by: Long = 1, timeout: Duration? = null): Long = increment(key.utf8(), by, timeout)

    /** The number of keys with a prefix; by default, of all keys. It reads like [scan], and [timeout] applies to each page. */
    public suspend fun count(
        prefix: ByteArray = ByteArray(0),
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Long = awaited { handle.count(prefix, reading(consistency, prefer, timeout)) }

    /** The same for text. */
    public suspend fun count(
        prefix: String,
        consistency: Consistency = Consistency.LINEARIZABLE,
        prefer: Prefer = Prefer.LEADER,
        timeout: Duration? = null,
    ): Long = count(prefix.utf8(), consistency, prefer, timeout)

    /**
     * Deletes the keys with a prefix and returns their number. Not atomic: after a failure, some may be deleted.
     *
     * @param allowAll whether the prefix may be empty, which deletes every key.
     * @param timeout applies to each page.
     */
    public suspend fun deletePrefix(prefix: ByteArray, allowAll: Boolean = false, timeout: Duration? = null): Long =
        unlessCancelled { handle.deletePrefix(prefix, allowAll, changing(timeout)) }

    /** The same for text. */
    public suspend fun deletePrefix(prefix: String, allowAll: Boolean = false, timeout: Duration? = null): Long =
        deletePrefix(prefix.utf8(), allowAll, timeout)

    /** What the node that answers knows of itself and its cluster. */
    public suspend fun status(): Status = awaited { handle.status() }

    /** The members of the cluster, as the node that answers sees them. */
    public suspend fun members(): List<Member> = awaited { handle.members() }

    /** Who holds and leads how much, and the moves under way, as the node that answers sees it. */
    public suspend fun ring(): Ring = awaited { handle.ring() }

    /** Which moves are to come; or would be, if [withNodes] came and the nodes of [withoutNodes] left. Changes nothing. */
    public suspend fun plan(
        withNodes: List<Newcomer> = emptyList(),
        withoutNodes: List<String> = emptyList(),
        timeout: Duration? = null,
    ): Plan = awaited { handle.plan(withNodes, withoutNodes, changing(timeout)) }

    /**
     * Has a member leave: its replicas go to others, then it is removed from the cluster. Returns once that is decided;
     * [ring] shows how far it is.
     */
    public suspend fun leave(node: String, timeout: Duration? = null): Unit =
        awaited { handle.leave(node, changing(timeout)) }

    /**
     * Removes a member that will not come back; others get its replicas. Refused, unless [force] is set, for a node that is
     * up, and where the last copy of something or a majority would be lost.
     */
    public suspend fun remove(node: String, force: Boolean = false, timeout: Duration? = null): Unit =
        awaited { handle.remove(node, force, changing(timeout)) }

    /** Has a partition, counted from 0, led by another one of the nodes that hold it. Returns once that is decided. */
    public suspend fun transfer(partition: Int, node: String, timeout: Duration? = null): Unit =
        awaited { handle.transfer(partition.toLong(), node, changing(timeout)) }

    /** Raises the feature level, after all nodes were upgraded. Older versions can then neither join nor open the data. */
    public suspend fun finalizeUpgrade(timeout: Duration? = null): Unit =
        awaited { handle.finalizeUpgrade(changing(timeout)) }

    /**
     * Changes how eagerly the cluster moves replicas and what it takes for dead, as far as it is told; what it is then.
     * [Tuning] says what each means.
     */
    public suspend fun tune(
        movesPerNode: Int? = null,
        moveRate: Long? = null,
        paused: Boolean? = null,
        deadNodeTimeout: Duration? = null,
        maxDeadFraction: Double? = null,
        timeout: Duration? = null,
    ): Tuning {
        val silence = deadNodeTimeout?.milliseconds()
        val change = TuningChange(movesPerNode?.toLong(), moveRate, paused, silence, maxDeadFraction)
        return awaited { handle.tune(change, changing(timeout)) }
    }

    /** Creates a user without roles. Succeeds if it exists. */
    public suspend fun addUser(user: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.AddUser(user), timeout)

    /** Removes a user and its tokens. */
    public suspend fun removeUser(user: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.RemoveUser(user), timeout)

    /** Creates a role without grants. Succeeds if it exists. */
    public suspend fun addRole(role: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.AddRole(role), timeout)

    /** Removes a role, from its users too. */
    public suspend fun removeRole(role: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.RemoveRole(role), timeout)

    /** Gives a role to a user. */
    public suspend fun grantRole(user: String, role: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.GrantRole(user, role), timeout)

    /** Takes a role from a user. */
    public suspend fun revokeRole(user: String, role: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.RevokeRole(user, role), timeout)

    /** Sets a role's permission on the keys that start with a prefix. The empty prefix covers all keys. */
    public suspend fun grantPrefix(role: String, prefix: ByteArray, permission: Permission, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.GrantPrefix(role, prefix, permission), timeout)

    /** The same for text. */
    public suspend fun grantPrefix(role: String, prefix: String, permission: Permission, timeout: Duration? = null): Unit =
        grantPrefix(role, prefix.utf8(), permission, timeout)

    /** Removes a role's grant on exactly that prefix. */
    public suspend fun revokePrefix(role: String, prefix: ByteArray, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.RevokePrefix(role, prefix), timeout)

    /** The same for text. */
    public suspend fun revokePrefix(role: String, prefix: String, timeout: Duration? = null): Unit =
        revokePrefix(role, prefix.utf8(), timeout)

    /** Revokes the token `dkv_ID_...`, given its id or the whole token. */
    public suspend fun revokeToken(id: String, timeout: Duration? = null): Unit =
        changeAccess(AccessChange.RevokeToken(id), timeout)

    /** Creates a token for a user. It cannot be shown again. */
    public suspend fun createToken(user: String, timeout: Duration? = null): String =
        awaited { handle.createToken(user, changing(timeout)) }

    /** All users and roles. Like changing them, this is for administrators only. */
    public suspend fun accessList(timeout: Duration? = null): AccessList = awaited { handle.accessList(changing(timeout)) }

    private suspend fun changeAccess(change: AccessChange, timeout: Duration?): Unit =
        awaited { handle.changeAccess(change, changing(timeout)) }

    /**
     * Closes the client, and the node if [open] made it: calls under way throw [DistkvException.Cancelled], later ones
     * [DistkvException.Closed]. Blocks until then. Closing twice is no error.
     */
    override fun close() {
        native { handle.shutdown() }
        Running.remove(this)
    }

    public companion object : ClientFactories() {
        private val TIMEOUT = 5.seconds

        /**
         * Connects to a cluster through any of its members; the client finds the others itself.
         *
         * @param endpoints `HOST:PORT` of members, separated by commas.
         * @param timeout how long connecting may take, and each call that does not say so itself.
         * @param settings any other client option by name, with its value as text.
         */
        public suspend fun connect(
            endpoints: String,
            timeout: Duration = TIMEOUT,
            settings: Map<String, String> = emptyMap(),
        ): Client {
            val options = ClientOptions(timeout.milliseconds(), settings)
            LogForwarder.start()
            return Client(awaited { ClientHandle.connect(endpoints, options) }, timeout)
        }

        @Deprecated("Kept for programs compiled without the settings parameter", level = DeprecationLevel.HIDDEN)
        public suspend fun connect(endpoints: String, timeout: Duration = TIMEOUT): Client =
            connect(endpoints, timeout, emptyMap())

        /** Opens a store in a directory: a node of its own in this process, and a client over it. */
        public suspend fun open(dataDir: String): Client = open(dataDir, emptyMap())

        /** The same with node options by name. Unless `listen` is set, the node serves only this OS user. */
        public suspend fun open(dataDir: String, settings: Map<String, String>): Client {
            LogForwarder.start()
            return Client(awaited { ClientHandle.open(dataDir, settings) }).also(Running::add)
        }
    }
}
