package io.distkv

import io.distkv.ffi.ClientHandle
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds

/** Further ways to get a [Client], called on its companion. */
public abstract class ClientFactories internal constructor() {
    /** Connects to a cluster through any of a list of `HOST:PORT`. */
    public suspend fun connect(
        endpoints: List<String>,
        timeout: Duration = 5.seconds,
        settings: Map<String, String> = emptyMap(),
    ): Client = Client.connect(endpoints.joinToString(","), timeout, settings)

    /**
     * Opens a store that other processes of this machine may open in the same way. One of them runs the node, and another
     * takes over when it ends.
     *
     * @param settings node options by name, which apply while this process runs the node.
     */
    public suspend fun openShared(dataDir: String, settings: Map<String, String> = emptyMap()): Client =
        Running.add { Client(acquired { ClientHandle.openShared(dataDir, settings, it) }) }
}
