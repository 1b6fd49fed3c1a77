package com.kimberlite;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.function.Function;

/** An administrative call and its encoded arguments. The library validates their values. */
final class Invocation {
    private final int call;
    private final ByteArrayOutputStream arguments = new ByteArrayOutputStream();

    Invocation(int call) {
        this.call = call;
    }

    private void put(String name, int kind, long number) {
        arguments.write(name.length());
        arguments.writeBytes(Text.utf8(name, "name"));
        arguments.write(kind);
        for (int shift = 0; shift < Long.SIZE; shift += Byte.SIZE) {
            arguments.write((int) (number >>> shift));
        }
    }

    void putBytes(String name, byte[] value) {
        put(name, Abi.FIELD_BYTES, value.length);
        arguments.writeBytes(value);
    }

    void add(String name, long value) {
        put(name, Abi.FIELD_NUMBER, value);
    }

    void add(String name, boolean value) {
        add(name, value ? 1 : 0);
    }

    void add(String name, StreamId value) {
        add(name, Objects.requireNonNull(value, name).value());
    }

    void add(String name, Duration value) {
        add(name, value.isNegative() ? -1 : Millis.of(value));
    }

    void add(String name, String value) {
        putBytes(name, Text.utf8(Objects.requireNonNull(value, name), name));
    }

    void add(String name, List<Long> values) {
        Invocation list = new Invocation(call);
        values.forEach(value -> list.add("", value));
        putBytes(name, list.arguments.toByteArray());
    }

    void addTexts(String name, List<String> values) {
        Invocation list = new Invocation(call);
        for (String value : Objects.requireNonNull(values, name)) {
            list.putBytes("", Text.utf8(Objects.requireNonNull(value, name), name));
        }
        putBytes(name, list.arguments.toByteArray());
    }

    <T> Operation<T> operation(
            String name, long stream, Operations client, Function<Reader, T> read) {
        return new Request<>(client.connection(), name, stream) {
            @Override
            public long start(long queue, long tag) {
                return Native.invoke(
                        client.connection().handle(),
                        queue,
                        tag,
                        client.call().timeoutMs(),
                        client.call().minPosition(),
                        client.call().flags(),
                        call,
                        arguments.toByteArray());
            }

            @Override
            public T decode(Completion completion) {
                return read.apply(new Reader(Native.recordBytes(completion.result())));
            }
        };
    }

    static <T> Function<Reader, List<T>> listOf(Function<Reader, T> element) {
        return new Function<>() {
            @Override
            public List<T> apply(Reader list) {
                return list.elements(element);
            }
        };
    }

    <T> T runOffline(Function<Reader, T> read) {
        NativeLibrary.load();
        long result = Failure.check(Native.invokeOffline(call, arguments.toByteArray()));
        try {
            return read.apply(new Reader(Native.recordBytes(result)));
        } finally {
            Native.recordFree(result);
        }
    }

    /** Reads a result's fields in order. Those that the library lacks are zero or empty. */
    static final class Reader {
        private final ByteBuffer rest;

        Reader(byte[] encoded) {
            rest = ByteBuffer.wrap(encoded).order(ByteOrder.LITTLE_ENDIAN);
        }

        long number() {
            if (!rest.hasRemaining()) {
                return 0;
            }
            int nameLength = Byte.toUnsignedInt(rest.get());
            return rest.position(rest.position() + nameLength + 1).getLong();
        }

        byte[] data() {
            byte[] data = new byte[Math.toIntExact(number())];
            rest.get(data);
            return data;
        }

        String text() {
            return Text.of(data());
        }

        Reader nested() {
            return new Reader(data());
        }

        <T> List<T> elements(Function<Reader, T> read) {
            List<T> elements = new ArrayList<>();
            while (rest.hasRemaining()) {
                elements.add(read.apply(this));
            }
            return List.copyOf(elements);
        }
    }
}
