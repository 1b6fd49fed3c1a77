package com.kimberlite;

import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;

/**
 * The operation that connects a client. It must be started exactly once, which frees its options.
 */
final class Connecting implements Operation<KimberliteClient> {
    private final long options;
    private final Executor executor;
    private final long tenant;
    private final List<String> addresses;

    /** Whether every address is that of an embedded database. */
    private boolean local = true;

    Connecting(
            List<String> addresses,
            Long tenantId,
            String authToken,
            Map<String, Object> chosen,
            Executor executor) {
        NativeLibrary.load();
        Log.listen();
        this.executor = executor;
        this.tenant = tenantId == null ? 1 : tenantId;
        this.addresses = addresses;
        options = Failure.check(Native.optionsNew());
        try {
            for (int i = 0; i < addresses.size(); i++) {
                String address = addresses.get(i);
                local &= address.startsWith("memory:") || address.startsWith("embedded:");
                byte[] text = Text.utf8(address, "addresses[" + i + "]");
                Failure.check(Native.optionsAddAddress(options, text));
                if (Native.engineIsNeeded(text)) {
                    NativeLibrary.loadEngine(text);
                }
            }
            if (tenantId != null) {
                Failure.check(Native.optionsSetTenant(options, tenantId));
            }
            if (authToken != null) {
                byte[] token = Text.utf8(authToken, "authToken");
                Failure.check(Native.optionsSetAuthToken(options, token));
            }
            set("client_name", "kimberlite-java");
            for (Map.Entry<String, Object> option : chosen.entrySet()) {
                set(option.getKey(), option.getValue());
            }
        } catch (RuntimeException | UnsatisfiedLinkError e) {
            Native.optionsFree(options);
            throw e;
        }
    }

    private void set(String option, Object value) {
        byte[] name = Text.utf8(option, "an option's name");
        Failure.check(
                value instanceof Long number
                        ? Native.optionsSetNumber(options, name, number)
                        : Native.optionsSetText(options, name, Text.utf8((String) value, option)));
    }

    @Override
    public long start(long queue, long tag) {
        try {
            return Native.connect(options, queue, tag);
        } finally {
            Native.optionsFree(options);
        }
    }

    @Override
    public KimberliteClient decode(Completion completion) {
        return new KimberliteClient(
                new Connection(completion.result(), local, executor, tenant, addresses),
                CallOptions.DEFAULT);
    }

    @Override
    public boolean adopts() {
        return true;
    }
}
