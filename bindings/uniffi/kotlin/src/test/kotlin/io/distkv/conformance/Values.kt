package io.distkv.conformance

import kotlinx.serialization.json.JsonArray
import kotlinx.serialization.json.JsonElement
import kotlinx.serialization.json.JsonNull
import kotlinx.serialization.json.JsonObject
import kotlinx.serialization.json.JsonPrimitive
import kotlinx.serialization.json.booleanOrNull
import kotlinx.serialization.json.doubleOrNull
import kotlinx.serialization.json.int
import kotlinx.serialization.json.jsonPrimitive
import kotlinx.serialization.json.longOrNull
import kotlin.reflect.full.memberProperties

/** The values of a script: what it passes on, what it expects, and what it has saved. */
class Values(private val directory: (String) -> String) {
    private val saved = mutableMapOf<String, Any?>()

    /** Arguments as Kotlin has them, with what was saved put in. */
    fun resolved(arguments: JsonObject): Map<String, Any?> = arguments.mapValues { (_, value) -> plain(value) }

    private fun plain(value: JsonElement): Any? = when (value) {
        is JsonNull -> null
        is JsonPrimitive ->
            if (value.isString) value.content else value.booleanOrNull ?: value.longOrNull ?: value.doubleOrNull
        is JsonArray -> value.map(::plain)
        is JsonObject -> when (value.keys.firstOrNull()) {
            "hex" -> value.getValue("hex").text().chunked(2).map { it.toInt(16).toByte() }.toByteArray()
            "text" -> value.getValue("text").text().repeat(value.getValue("times").jsonPrimitive.int)
            "saved" -> recall(value.getValue("saved").text())
            "directory" -> directory(value.getValue("directory").text())
            else -> resolved(value)
        }
    }

    /** Throws unless a result is what a step expects. */
    fun compare(expected: JsonElement, got: Any?) {
        val agrees = when {
            expected is JsonArray -> {
                val list = got as? List<*>
                val same = list?.size == expected.size
                if (same) expected.zip(list.orEmpty()).forEach { (one, other) -> compare(one, other) }
                same
            }
            expected is JsonObject && expected.keys.firstOrNull() !in VALUES -> return told(expected, got)
            else -> same(plain(expected), got)
        }
        if (!agrees) throw Problem("gives ${shown(got)}, not ${expected.toString().take(200)}")
    }

    private fun told(expected: JsonObject, got: Any?) {
        val word = expected.keys.singleOrNull()
        val wanted = word?.let(expected::getValue)
        val agrees = when (word) {
            "save" -> {
                saved[wanted!!.text()] = got
                got != null
            }
            "above" -> got is Number && got.toDouble() > (plain(wanted!!) as Number).toDouble()
            "count" -> (got as? List<*>)?.size == wanted!!.jsonPrimitive.int
            "some" -> (got as? List<*>).orEmpty().any { runCatching { compare(wanted!!, it) }.isSuccess }
            else -> {
                expected.forEach { (name, value) -> compare(value, field(got, name)) }
                got != null
            }
        }
        if (!agrees) throw Problem("gives ${shown(got)}, not ${expected.toString().take(200)}")
    }

    private fun recall(name: String): Any? {
        if (name !in saved) throw Problem("nothing was saved as `$name`")
        return saved[name]
    }

    private companion object {
        /** What begins an object that is a value. */
        val VALUES = setOf("hex", "text", "saved", "directory")
    }
}

/** A field of a record, by the core's name for it. */
private fun field(record: Any?, name: String): Any? {
    val names = setOf(camel(name), camel(name) + "Node")
    val property = record?.let { it::class.memberProperties.find { property -> property.name in names } }
        ?: throw Problem("gives ${shown(record)}, which has no `$name`")
    return property.getter.call(record)
}

private fun same(expected: Any?, got: Any?): Boolean = when {
    expected is Number && got is Number -> expected.toDouble() == got.toDouble()
    expected is Enum<*> || got is Enum<*> -> expected.toString().equals(got.toString().replace("_", ""), ignoreCase = true)
    (expected is String || expected is ByteArray) && (got is String || got is ByteArray) ->
        bytes(expected).contentEquals(bytes(got))
    else -> expected == got
}

/** Text and bytes, as bytes. */
fun bytes(value: Any?): ByteArray = when (value) {
    is ByteArray -> value
    is String -> value.encodeToByteArray()
    else -> throw Problem("${shown(value)} is no bytes")
}

/** The beginning of a value, which may be of many megabytes. */
fun shown(value: Any?): String = when (value) {
    is ByteArray -> "`${value.take(200).toByteArray().decodeToString()}`"
    is List<*> -> value.take(20).joinToString(prefix = "[", postfix = "]", transform = ::shown)
    else -> value.toString().take(200)
}

/** `keys_only` as `keysOnly`. */
fun camel(name: String): String = name.replace(Regex("_([a-z])")) { it.groupValues[1].uppercase() }
