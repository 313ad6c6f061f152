@file:JvmName("Keys")

package io.distkv

import io.distkv.ffi.KeyPart
import io.distkv.ffi.joinKey
import io.distkv.ffi.splitKey

/**
 * Joins strings and integers into a key, such as `tickets/acme/#b42/`. No string can reach into another part, and integers
 * sort by value. The result is also the prefix of all keys that begin with these parts, and of no others.
 */
public fun key(vararg parts: Any): String = native { joinKey(parts.map(::keyPart)) }

/** The parts of a key that [key] has made, each a [String] or a [Long]. [DistkvException.InvalidArgument] for any other key. */
public fun keyParts(key: ByteArray): List<Any> = native { splitKey(key) }.map { part ->
    when (part) {
        is KeyPart.Text -> part.text
        is KeyPart.Integer -> part.number
    }
}

/** The same for text. */
public fun keyParts(key: String): List<Any> = keyParts(key.utf8())

/** Text is encoded first, which refuses half a surrogate pair. */
private fun keyPart(part: Any): KeyPart = when (part) {
    is String -> KeyPart.Text(part.utf8().text())
    is Long, is Int, is Short, is Byte -> KeyPart.Integer((part as Number).toLong())
    else -> throw DistkvException.InvalidArgument("a part of a key must be a string or an integer, not ${part.javaClass.name}")
}
