package io.distkv

/**
 * The text as UTF-8. Half of a surrogate pair, as is left where text is cut in the middle of a character, has none: as a `?` it
 * would make different keys the same.
 */
internal fun String.utf8(): ByteArray =
    try {
        encodeToByteArray(throwOnInvalidSequence = true)
    } catch (_: CharacterCodingException) {
        throw DistkvException.InvalidArgument("text with half a surrogate pair cannot be written as UTF-8")
    }

/** Decodes a stored value. */
internal fun ByteArray.text(): String = try {
    decodeToString(throwOnInvalidSequence = true)
} catch (_: CharacterCodingException) {
    throw DistkvException.InvalidArgument("the stored bytes are not valid UTF-8; read them as a byte array")
}
