import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.Scanner;

/** Reads triples of class, member and descriptor, and prints those that the class path lacks. */
public class Links {
    public static void main(String[] args) {
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            String owner = input.next();
            String name = input.next();
            String descriptor = input.next();
            try {
                link(Class.forName(owner.replace('/', '.')), name, descriptor);
            } catch (IllegalAccessException exists) {
                // It is static or protected.
            } catch (ReflectiveOperationException missing) {
                System.out.println(missing);
            }
        }
    }

    private static void link(Class<?> owner, String name, String descriptor)
            throws ReflectiveOperationException {
        if (!descriptor.startsWith("(")) {
            owner.getField(name);
            return;
        }
        var type = MethodType.fromMethodDescriptorString(descriptor, null);
        if (name.equals("<init>")) {
            owner.getDeclaredConstructor(type.parameterArray());
        } else {
            MethodHandles.lookup().findVirtual(owner, name, type);
        }
    }
}
