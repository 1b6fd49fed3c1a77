package com.kimberlite.testing;

import com.kimberlite.KimberliteClient;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * Provides each JUnit test (5.13 or newer) with its own in-memory database, which is closed after
 * the test.
 *
 * <pre>{@code
 * @ExtendWith(KimberliteExtension.class)
 * class VisitsTest {
 *     @Test
 *     void startsEmpty(KimberliteClient client) {
 *         assertEquals(List.of(), client.streams());
 *     }
 * }
 * }</pre>
 *
 * <p>Without JUnit, {@code KimberliteClient.connect("memory:?allow_removal=lazy")} does the same.
 */
// Users of this class have JUnit, but modular programs that do not use it must compile without it.
@SuppressWarnings("exports")
public final class KimberliteExtension implements ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE =
            ExtensionContext.Namespace.create(KimberliteExtension.class);

    /** Created by JUnit. */
    public KimberliteExtension() {}

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext test) {
        return parameter.getParameter().getType() == KimberliteClient.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext test) {
        // A test and its setup and teardown methods share the client of the same parameter index.
        Object key =
                test.getTestMethod().isPresent() ? (Object) parameter.getIndex() : new Object();
        ExtensionContext.Store store = test.getStore(NAMESPACE);
        KimberliteClient client = store.get(key, KimberliteClient.class);
        if (client == null) {
            client = KimberliteClient.connect("memory:?allow_removal=lazy");
            // JUnit closes the closeable objects in a store at the end of the test.
            store.put(key, client);
        }
        return client;
    }
}
