package io.distkv

/** Marks a class that uses what Android lacks, so that Animal Sniffer skips it. Its callers must handle [LinkageError]. */
@Retention(AnnotationRetention.BINARY)
@Target(AnnotationTarget.CLASS)
internal annotation class OptionalJdkApi
