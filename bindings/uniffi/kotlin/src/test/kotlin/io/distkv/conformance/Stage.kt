package io.distkv.conformance

import io.distkv.Client
import io.distkv.DistkvException
import io.distkv.Node
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Deferred
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.async
import kotlinx.coroutines.cancel
import kotlinx.coroutines.delay
import kotlinx.serialization.json.JsonElement
import kotlinx.serialization.json.JsonObject
import kotlinx.serialization.json.boolean
import kotlinx.serialization.json.jsonPrimitive
import java.io.File
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlin.time.TimeSource

/** Where one script is played: its nodes, clients and calls under way, by name. */
class Stage private constructor(private val mode: Mode) {
    private val scope = CoroutineScope(SupervisorJob() + Dispatchers.Default)
    private val handles = mutableMapOf<String, AutoCloseable>()
    private val coordination = Handles()
    private val calls = mutableMapOf<String, Deferred<Any?>>()

    /** Everything that is to be closed, also what lost its name. */
    private val opened = mutableListOf<AutoCloseable>()
    private val directories = mutableMapOf<String, File>()
    private val values = Values { name ->
        directories.getOrPut(name) { kotlin.io.path.createTempDirectory("conformance").toFile() }.path
    }

    companion object {
        /** Plays a script. Throws at the first step that does not come out as it says. */
        suspend fun play(script: Script, mode: Mode) {
            val stage = Stage(mode)
            try {
                val node = begin(Node.Companion, "open", stage.values.resolved(script.node)) as Node
                stage.keep("node", node)
                stage.keep("client", stage.clientOf(node))
                script.steps.forEachIndexed { at, step ->
                    try {
                        stage.play(step)
                    } catch (problem: Exception) {
                        throw Problem("step ${at + 1}: ${step.call}: ${problem.message ?: problem}")
                    }
                }
            } finally {
                stage.end()
            }
        }

        private val PATIENCE = 60.seconds
    }

    private fun end() {
        scope.cancel()
        coordination.close()
        val (nodes, clients) = opened.partition { it is Node }
        (clients + nodes.reversed()).forEach { it.close() }
        directories.values.forEach { it.deleteRecursively() }
    }

    private suspend fun play(step: Step) {
        val until = TimeSource.Monotonic.markNow() + PATIENCE
        while (true) {
            try {
                return once(step)
            } catch (problem: Problem) {
                if (!step.eventually || until.hasPassedNow()) throw problem
                delay(20.milliseconds)
            }
        }
    }

    private suspend fun once(step: Step) {
        if (step.start != null) {
            if (step.gives != null || step.fails != null) throw Problem("what was only begun has come to nothing yet")
            calls[step.start] = call(step)
            return
        }
        List(step.times) { call(step) }.forEach { call -> judge(step, runCatching { call.await() }) }
    }

    /** Begins the call of a step. */
    private fun call(step: Step): Deferred<Any?> {
        val arguments = values.resolved(step.with)
        return when (step.call) {
            "open" -> scope.async { begin(Node.Companion, step.call, arguments) }
            "connect" -> scope.async { begin(Client.Companion, step.call, arguments) }
            "write" -> scope.async {
                File(arguments["directory"] as String, arguments["name"] as String).writeBytes(bytes(arguments["content"]))
                null
            }
            "finish" -> calls.remove(step.on) ?: throw unknown(step.on)
            "cancel" -> {
                (calls[step.on] ?: throw unknown(step.on)).cancel()
                CompletableDeferred(value = null)
            }
            else -> {
                val handle = handles[step.on] ?: throw unknown(step.on)
                if (handle is Node && step.call == "client") return scope.async { clientOf(handle) }
                if (handle is Client) return scope.async { coordination.call(handle, step.call, arguments) }
                scope.async { begin(handle, step.call, arguments) }
            }
        }
    }

    private suspend fun clientOf(node: Node): Client = when (mode) {
        Mode.EMBEDDED -> node.client()
        Mode.THIN -> Client.connect(node.address)
    }

    private fun judge(step: Step, outcome: Result<Any?>) {
        val result = outcome.getOrNull()
        if (result is AutoCloseable) keep(step.name ?: throw Problem("what was opened has no name"), result)
        val error = outcome.exceptionOrNull()
        when {
            error is Problem -> throw error
            step.gives != null && error != null -> throw Problem("fails with $error")
            step.gives != null -> values.compare(step.gives, result.takeUnless { it is AutoCloseable })
            step.fails != null && error == null -> throw Problem("does not fail, and gives ${shown(result)}")
            step.fails != null -> judge(step.fails, error)
            else -> throw Problem("a step has `gives`, `fails` or `start`")
        }
    }

    private fun judge(expected: JsonObject, error: Throwable?) {
        expected.know("kind", "retryable", "maybe_applied", "revision", "check", "names")
        // Who cancels a coroutine hears of it in Kotlin's own way.
        val cancelled = error is CancellationException
        val failure = error as? DistkvException
        if (failure == null && !cancelled) throw Problem("fails with $error")
        val kind = if (cancelled) "Cancelled" else failure?.javaClass?.simpleName
        fun same(name: String, got: Any?) = expected[name]?.let { wanted ->
            if (wanted.jsonPrimitive.boolean != got) throw Problem("fails with another `$name`: $error")
        }
        if (expected["kind"]?.texts()?.contains(kind) == false) throw Problem("fails with another kind: $error")
        same("retryable", failure?.retryable ?: false)
        same("maybe_applied", failure?.maybeApplied ?: true)
        expected["revision"]?.let { values.compare(it, (failure as? DistkvException.Conflict)?.revision) }
        expected["check"]?.let { values.compare(it, (failure as? DistkvException.Conflict)?.failedCheck) }
        expected["names"]?.texts()?.forEach { name ->
            if (error?.message?.contains(name) != true) throw Problem("fails without naming `$name`: $error")
        }
    }

    private fun keep(name: String, handle: AutoCloseable) {
        opened += handle
        handles[name] = handle
    }

    private fun unknown(name: String) = Problem("there is no `$name` that can do that")
}
