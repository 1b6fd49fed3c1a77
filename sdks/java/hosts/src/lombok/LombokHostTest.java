package com.kimberlite;

import static com.kimberlite.OptionalFieldCases.failsAt;
import static com.kimberlite.OptionalFieldCases.recode;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.annotation.JsonProperty;

import lombok.AllArgsConstructor;
import lombok.Builder;
import lombok.Data;
import lombok.NoArgsConstructor;
import lombok.NonNull;
import lombok.Value;
import lombok.experimental.SuperBuilder;
import lombok.extern.jackson.Jacksonized;

import org.jspecify.annotations.Nullable;
import org.junit.jupiter.api.Test;

import java.util.List;

/** The classes that Lombok generates follow the rule for missing keys. */
class LombokHostTest {
    @Value
    static class PayerValue {
        String name;
        int share;
        @Nullable String phone;

        @JsonProperty(defaultValue = "1")
        int rank;
    }

    @Data
    @NoArgsConstructor
    @AllArgsConstructor
    static class BilledData {
        private String patient;
        private long debt;
        private boolean insured;
        private PayerValue payer;
        private List<PayerValue> others;
        private @Nullable String note;
        @jakarta.annotation.Nullable private Integer discount;
        private String currency = "EUR";
        private int reminders = 3;
        private @Nullable Integer priority = 5;
    }

    @Data
    @SuperBuilder
    @Jacksonized
    static class PayerBuilt {
        private final String name;
        private final int share;
        private final @Nullable String phone;
        @Builder.Default private final int rank = 1;
    }

    @Value
    @Builder
    @Jacksonized
    static class BilledBuilt {
        String patient;
        long debt;
        boolean insured;
        PayerBuilt payer;
        List<PayerBuilt> others;
        @Nullable String note;
        @Nullable Integer discount;
        @Builder.Default String currency = "EUR";
        @Builder.Default int reminders = 3;
        @Builder.Default @Nullable Integer priority = 5;
    }

    /** Setters, constructors and builders give the results that all SDKs share. */
    @Test
    void passesTheSharedCases() throws Exception {
        OptionalFieldCases.run(Mappers.MODULES, BilledData.class, true);
        OptionalFieldCases.run(Mappers.MODULES, BilledBuilt.class, true);
    }

    @Value
    @Builder
    @Jacksonized
    static class Zeros {
        @Builder.Default long fee = 0;
        @Builder.Default String note = null;
        @NonNull String patient;
    }

    /** Lombok moves the initializer to the builder, so this constructor leaves a zero. */
    @Data
    @Builder
    @AllArgsConstructor
    static class Bypassed {
        @Builder.Default private long fee = 5;

        Bypassed() {}
    }

    /** A builder's default counts even if it is zero, but only where it is applied. */
    @Test
    void readsBuilderDefaults() {
        assertEquals(
                "{\"fee\":0,\"note\":null,\"patient\":\"p\"}",
                recode(Mappers.MODULES, Zeros.class, "{\"patient\":\"p\"}"));
        failsAt(": patient", Mappers.MODULES, Zeros.class, "{}");
        failsAt("fee", Mappers.MODULES, Bypassed.class, "{}");
    }
}
