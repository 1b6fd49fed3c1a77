package com.kimberlite;

import java.lang.reflect.Method;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.function.Consumer;

/**
 * Memory of the library that buffers can access until the loan is closed: using one of them, or a
 * slice of it, after that throws an exception.
 *
 * <p>This requires Java 22. In older versions, only the garbage collector can tell when a buffer is
 * no longer used, which costs more than a copy: see docs/benchmarks/design.md.
 */
final class Loan implements Page.Memory, AutoCloseable {
    private static final boolean POSSIBLE = Runtime.version().feature() >= 22;

    private final Object arena = call(Foreign.OPEN, null);

    private Loan() {}

    /** Lends a page of the library to an action, or passes it a copy if lending is not possible. */
    static void page(long page, Consumer<? super Page> action) {
        if (!POSSIBLE) {
            action.accept(Page.copy(page));
            return;
        }
        try (Loan loan = new Loan()) {
            action.accept(Page.show(page, loan));
        }
    }

    /** Returns a buffer that accesses memory, for the thread that opened the loan. */
    @Override
    public ByteBuffer show(long address, long bytes) {
        Object start = call(Foreign.AT, null, address);
        Object segment = call(Foreign.SIZED, start, bytes, arena, null);
        return ((ByteBuffer) call(Foreign.BUFFER, segment)).order(ByteOrder.nativeOrder());
    }

    @Override
    public void close() {
        call(Foreign.CLOSE, arena);
    }

    private static Object call(Method method, Object object, Object... arguments) {
        try {
            return method.invoke(object, arguments);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(method + " failed", e);
        }
    }

    /**
     * The methods of java.lang.foreign that are used here, by reflection, because the Java version
     * that compiles this package does not have them.
     */
    private static final class Foreign {
        private static final Class<?> ARENA = type("Arena");
        private static final Class<?> SEGMENT = type("MemorySegment");

        static final Method OPEN = method(ARENA, "ofConfined");
        static final Method CLOSE = method(ARENA, "close");
        static final Method AT = method(SEGMENT, "ofAddress", long.class);
        static final Method SIZED =
                method(SEGMENT, "reinterpret", long.class, ARENA, Consumer.class);
        static final Method BUFFER = method(SEGMENT, "asByteBuffer");

        private static Class<?> type(String name) {
            try {
                return Class.forName("java.lang.foreign." + name);
            } catch (ClassNotFoundException e) {
                throw new LinkageError("it requires Java 22", e);
            }
        }

        private static Method method(Class<?> type, String name, Class<?>... arguments) {
            try {
                return type.getMethod(name, arguments);
            } catch (NoSuchMethodException e) {
                throw new LinkageError("it requires Java 22", e);
            }
        }
    }
}
