package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.JsonObject;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * The scenario driver for this SDK. test-fixtures/README.md describes its protocol. With {@code
 * --async}, it uses the asynchronous client.
 */
final class ScenarioDriver {
    private ScenarioDriver() {}

    public static void main(String[] arguments) throws IOException {
        var operations = new ScenarioOperations(List.of(arguments).contains("--async"));
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        var output = new PrintStream(System.out, true, UTF_8);
        var gson = new Gson();
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            var request = new ScenarioArguments(gson.fromJson(line, JsonObject.class));
            Map<String, Object> response;
            try {
                Object result = operations.call(request.text("op"), request.object("args"));
                response = Map.of("result", encode(result));
            } catch (KimberliteException e) {
                response = Map.of("error", failure(e));
            }
            output.println(gson.toJson(response));
        }
    }

    private static List<Object> failure(KimberliteException e) {
        int reason = 0;
        while (ErrorReason.of(reason) != e.reason()) {
            reason++;
        }
        long stream = e.streamId().map(StreamId::value).orElse(0L);
        return List.of(e.errorName(), e.detail(), e.retryable(), reason, stream);
    }

    private static Object encode(Object value) {
        if (ScenarioGeneratedAdmin.fields(value) instanceof List<?> list) {
            return list.stream().map(ScenarioDriver::encode).toList();
        } else if (value instanceof Optional<?> optional) {
            return encode(optional.orElse(null));
        } else if (value instanceof byte[] data) {
            return Map.of("hex", HexFormat.of().formatHex(data));
        } else if (value instanceof Double number) {
            return Map.of("float", number.toString());
        }
        return value instanceof StreamId id ? id.value() : value;
    }
}
