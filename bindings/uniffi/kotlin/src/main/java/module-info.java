/** The name is the one that the module path derived from the file name of earlier jars. */
open module distkv {
    requires transitive kotlin.stdlib;
    requires transitive kotlinx.coroutines.core;
    requires transitive com.sun.jna;
    requires java.logging;
    requires java.management;

    exports io.distkv;
    exports io.distkv.ffi;
    exports io.distkv.java;
}
