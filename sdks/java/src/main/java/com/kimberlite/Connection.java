package com.kimberlite;

import java.lang.ref.Reference;
import java.util.List;
import java.util.concurrent.Executor;

/**
 * An open client of the library, which {@link KimberliteClient}s with different deadlines share.
 */
final class Connection {
    private final Handle handle;
    private final boolean local;
    private final Executor executor;
    private volatile Tracing tracing;

    final long tenantId;
    final List<String> addresses;

    /** For a client that acts for a person, the connected one, which it keeps open; else null. */
    private final Connection connected;

    /**
     * Takes ownership of a client.
     *
     * @param local whether the database is embedded in this process
     * @param executor completes futures; null for the default
     */
    Connection(
            long client, boolean local, Executor executor, long tenantId, List<String> addresses) {
        this.tenantId = tenantId;
        this.addresses = addresses;
        this.handle = new Handle(this, "KimberliteClient", client, Handle.Kind.CLIENT);
        this.local = local;
        this.executor = executor;
        this.connected = null;
    }

    private Connection(long acting, Connection connected) {
        // No warning: users need not close it.
        this.handle = new Handle(this, null, acting, Handle.Kind.ACTING_CLIENT);
        this.local = connected.local;
        this.executor = connected.executor;
        this.tenantId = connected.tenantId;
        this.addresses = connected.addresses;
        this.connected = connected;
    }

    /** The same client on behalf of a person; the purpose may be null. */
    Connection actingFor(String user, String purpose) {
        if (user == null) {
            throw new InvalidArgumentException("user is null");
        }
        byte[] name = Text.utf8(user, "user");
        byte[] why = AttributeValues.ofText(purpose, "purpose");
        try {
            long acting = Failure.check(Native.actingFor(handle(), name, why));
            return new Connection(acting, connected == null ? this : connected);
        } finally {
            Reference.reachabilityFence(this);
        }
    }

    long handle() {
        return handle.value();
    }

    /** Returns null unless the client is instrumented. */
    Tracing tracing() {
        return (connected == null ? this : connected).tracing;
    }

    void setTracing(Tracing tracing) {
        (connected == null ? this : connected).tracing = tracing;
    }

    boolean local() {
        return local;
    }

    Executor executor() {
        return Executors.orCommon(executor);
    }

    /** Whether the connection is closed. Closing a client that acts for a person leaves it open. */
    boolean closed() {
        return (connected == null ? handle : connected.handle).closed();
    }

    /** Keeps events and rows that have already arrived from being delivered after a close. */
    void checkOpen() {
        if (closed()) {
            throw new ClosedException("the client is closed");
        }
    }

    /** Closes the client and waits for it; closing it again does nothing. */
    void close() {
        if (connected != null) {
            handle.close();
        } else if (handle.release()) {
            Waiting.runThrough(closing());
        }
    }

    private Operation<Void> closing() {
        return new Operation<>() {
            @Override
            public long start(long queue, long tag) {
                return Native.close(handle(), queue, tag, Abi.CLOSE_TIMEOUT_MS);
            }
        };
    }
}
