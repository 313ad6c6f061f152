package io.distkv.java

import io.distkv.DistkvException
import io.distkv.text
import io.distkv.utf8
import java.util.function.Function

/** Standard codecs. They throw [DistkvException.InvalidArgument] for data that they cannot convert. */
public object Codecs {
    /** UTF-8 text. */
    @JvmField
    public val STRING: Codec<String> = of({ it.utf8() }, { it.text() })

    /** Decimal text, the format of [DistkvClient.increment]. */
    @JvmField
    public val LONG: Codec<Long> = of({ it.toString().utf8() }) {
        it.text().toLongOrNull() ?: throw DistkvException.InvalidArgument("the stored bytes are not a decimal 64-bit integer")
    }

    /** The bytes themselves. */
    @JvmField
    public val BYTES: Codec<ByteArray> = of({ it }, { it })

    /** A codec made of two functions. */
    @JvmStatic
    public fun <T : Any> of(encoder: Function<T, ByteArray>, decoder: Function<ByteArray, T>): Codec<T> = object : Codec<T> {
        override fun encode(value: T): ByteArray = encoder.apply(value)

        override fun decode(bytes: ByteArray): T = decoder.apply(bytes)
    }
}
