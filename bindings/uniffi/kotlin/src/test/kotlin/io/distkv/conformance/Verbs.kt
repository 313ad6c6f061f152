package io.distkv.conformance

import io.distkv.Change
import io.distkv.Changed
import io.distkv.Check
import io.distkv.Client
import io.distkv.Consistency
import io.distkv.Item
import io.distkv.Lease
import io.distkv.Newcomer
import io.distkv.Permission
import io.distkv.Prefer
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import java.lang.reflect.InvocationTargetException
import kotlin.reflect.KFunction
import kotlin.reflect.KType
import kotlin.reflect.full.callSuspendBy
import kotlin.reflect.full.instanceParameter
import kotlin.reflect.full.memberFunctions
import kotlin.reflect.full.memberProperties
import kotlin.reflect.full.primaryConstructor
import kotlin.reflect.full.valueParameters
import kotlin.reflect.jvm.jvmErasure
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds

/** Where Kotlin has other names than the core. */
private val VERBS = mapOf("open" to "start", "get" to "getEntry", "departed" to "awaitDeparture")

/** The arguments of `open` that have no parameter of their own. */
private val NAMED_SETTINGS = setOf("ephemeral", "in_memory")
private val ARGUMENTS = mapOf("with" to "withNodes", "without" to "withoutNodes", "start.timeout" to "startTimeout")

/**
 * Makes a call of a script: the method of that name, with the arguments of those names. What the script leaves out is not
 * passed on, so that the method's own default holds.
 */
suspend fun begin(handle: Any, verb: String, arguments: Map<String, Any?>): Any? {
    if (handle is Client && verb == "transact") return transact(handle, arguments)
    val named = arguments.filterKeys { key -> key in NAMED_SETTINGS }
    if (named.isNotEmpty()) {
        val settings = named.mapValues { entry -> entry.value.toString() }
        return begin(handle, verb, arguments - NAMED_SETTINGS + ("settings" to settings))
    }
    val name = VERBS[verb] ?: camel(verb)
    handle::class.memberProperties.find { it.name == name }?.let { return it.getter.call(handle) }
    // Of several, the one that takes only bytes: text becomes that here. Of those, the shortest with all the arguments.
    val passed = arguments.keys.map { camel(it.removeSuffix("_ms")) }
    val method = handle::class.memberFunctions.filter { it.name == name }
        .minWithOrNull(
            compareBy(
                { method -> method.valueParameters.count { it.name != "label" && "String" in it.type.toString() } },
                { method -> -method.valueParameters.count { it.name in passed } },
                { method -> method.valueParameters.size },
            ),
        )
        ?: throw Problem("there is no such verb")
    val own = when (verb) {
        "scan" -> arguments - "take"
        "update" -> arguments - "append"
        else -> arguments
    }
    val result = method.with(handle, own, if (verb == "update") mapOf("change" to appending(arguments["append"])) else emptyMap())
    return when (verb) {
        "scan" -> scanned(result as Flow<*>, arguments)
        "batch", "commit" -> (result as List<*>).map { if (it is Changed.Put) it.revision else (it as Changed.Deleted).existed }
        "departed" -> true
        else -> result.takeUnless { it == Unit }
    }
}

private suspend fun KFunction<*>.with(handle: Any?, arguments: Map<String, Any?>, ready: Map<String, Any?>): Any? {
    val all = arguments.mapKeys { (given, _) ->
        val plain = camel(given.removeSuffix("_ms"))
        ARGUMENTS["$name.$plain"] ?: ARGUMENTS[plain] ?: plain
    }
    val unknown = (all.keys + ready.keys) - valueParameters.map { it.name }.toSet()
    if (unknown.isNotEmpty()) throw Problem("there is no argument `${unknown.first()}`")
    val passed = valueParameters.filter { it.name in all || it.name in ready }.associateWith { parameter ->
        ready[parameter.name] ?: converted(all[parameter.name], parameter.type)
    }
    try {
        return callSuspendBy(passed + listOfNotNull(instanceParameter?.let { it to handle }))
    } catch (thrown: InvocationTargetException) {
        throw thrown.targetException
    }
}

private fun appending(end: Any?): suspend (ByteArray?) -> ByteArray? =
    { old -> end?.let { (old ?: ByteArray(0)) + bytes(it) } }

private suspend fun scanned(found: Flow<*>, arguments: Map<String, Any?>): List<Any?> {
    val taken = (arguments["take"] as Number?)?.let { found.take(it.toInt()) } ?: found
    val keysOnly = arguments["keys_only"] == true
    return taken.toList().map { it as Item }.map { (key, value) -> if (keysOnly) key else listOf(key, value) }
}

/** An argument of a script as what the method wants. */
private fun converted(given: Any?, type: KType): Any? = when (val wanted = type.jvmErasure) {
    ByteArray::class -> bytes(given)
    Duration::class -> (given as Long?)?.milliseconds
    Int::class -> Math.toIntExact(given as Long)
    Double::class -> (given as Number).toDouble()
    Consistency::class -> Consistency.valueOf((given as String).uppercase())
    Prefer::class -> Prefer.valueOf((given as String).uppercase())
    Permission::class -> Permission.entries.single { it.name.replace("_", "").lowercase() == given }
    List::class, Iterable::class -> (given as List<*>).map { converted(it, type.arguments.single().type!!) }
    Pair::class -> (given as List<*>).let { (key, value) -> bytes(key) to bytes(value) }
    Change::class -> change(given as List<*>)
    Check::class -> commitCheck(given as List<*>)
    Newcomer::class -> {
        val fields = given as Map<*, *>
        val constructor = Newcomer::class.primaryConstructor!!
        val named = constructor.parameters.filter { it.name in fields }
        constructor.callBy(named.associateWith { converted(fields[it.name], it.type) })
    }
    else -> if (wanted.isInstance(given)) given else throw Problem("${shown(given)} is no ${wanted.simpleName}")
}

private fun change(given: List<*>): Change = when (given.first()) {
    "put" -> given.let { (_, key, value) -> Change.Put(bytes(key), bytes(value)) }
    "put_ttl" -> given.let { (_, key, value, ttl) -> Change.Put(bytes(key), bytes(value), ttl = (ttl as Long).milliseconds) }
    "put_lease" -> given.let { (_, key, value, lease) -> Change.Put(bytes(key), bytes(value), lease = lease as Lease) }
    "put_keep" -> given.let { (_, key, value) -> Change.Put(bytes(key), bytes(value), keepTtl = true) }
    "add" -> given.let { (_, key, by) -> Change.Add(bytes(key), by as Long) }
    "delete" -> given.let { (_, key) -> Change.Delete(bytes(key)) }
    else -> throw Problem("there is no such change")
}
