package com.kimberlite;

import static com.kimberlite.OptionalFieldCases.failsAt;
import static com.kimberlite.OptionalFieldCases.recode;
import static com.kimberlite.RoundTripTest.MAPPER;
import static com.kimberlite.RoundTripTest.MAPPER3;
import static com.kimberlite.RoundTripTest.RECORDS;
import static com.kimberlite.RoundTripTest.decode;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.annotation.JsonAutoDetect;
import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonMerge;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonSetter;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonTypeName;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.annotation.Nulls;
import com.fasterxml.jackson.annotation.ObjectIdGenerators;
import com.fasterxml.jackson.databind.annotation.JsonDeserialize;
import com.kimberlite.JacksonFormatTest.Nullable;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.ValueSource;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;

/** A key may be missing only if its field is nullable or has a declared default. */
@ParameterizedClass
@ValueSource(ints = {2, 3})
class OptionalFieldsTest {
    private final EventFormat format;

    OptionalFieldsTest(int version) {
        format = version == 2 ? MAPPER : MAPPER3;
    }

    private void reads(String expected, Class<?> type, String json) {
        assertEquals(expected.replace('\'', '"'), recode(format, type, json.replace('\'', '"')));
    }

    private void fails(String field, Class<?> type, String json) {
        failsAt(field, format, type, json.replace('\'', '"'));
    }

    record Payer(
            String name,
            int share,
            Optional<String> phone,
            @JsonProperty(defaultValue = "1") int rank) {}

    record Billed(
            String patient,
            long debt,
            boolean insured,
            Payer payer,
            List<Payer> others,
            @Nullable String note,
            Optional<Integer> discount,
            @JsonProperty(defaultValue = "EUR") String currency,
            @JsonProperty(defaultValue = "3") int reminders,
            @JsonProperty(defaultValue = "5") @Nullable Integer priority) {}

    static final class PayerBean {
        private String name;
        private int share;
        private @Nullable String phone;
        private int rank = 1;

        public String getName() {
            return name;
        }

        public void setName(String name) {
            this.name = name;
        }

        public int getShare() {
            return share;
        }

        public void setShare(int share) {
            this.share = share;
        }

        public String getPhone() {
            return phone;
        }

        public void setPhone(String phone) {
            this.phone = phone;
        }

        public int getRank() {
            return rank;
        }

        public void setRank(int rank) {
            this.rank = rank;
        }
    }

    static class Charge {
        public long debt;
        public String currency = "EUR";
    }

    static final class BilledFields extends Charge {
        public String patient;
        public boolean insured;
        public PayerBean payer;
        public List<PayerBean> others;
        public @Nullable String note;
        public @Nullable Integer discount;
        public int reminders = 3;
        public @Nullable Integer priority = 5;
    }

    static final class BilledCreator extends Charge {
        public final String patient;
        public final boolean insured;
        public final String note;
        public final int reminders;
        public PayerBean payer;
        public List<Payer> others;
        public @Nullable Integer discount;
        public Integer priority = 5;

        @JsonCreator
        BilledCreator(
                @JsonProperty("patient") String patient,
                @JsonProperty("insured") boolean insured,
                @JsonProperty("note") @Nullable String note,
                @JsonProperty(value = "reminders", defaultValue = "3") int reminders) {
            this.patient = patient;
            this.insured = insured;
            this.note = note;
            this.reminders = reminders;
        }
    }

    /** Records, beans, public fields and creators give the results that all SDKs share. */
    @Test
    void passesTheSharedCases() throws Exception {
        OptionalFieldCases.run(RECORDS, Billed.class, false);
        for (Class<?> type : List.of(Billed.class, BilledFields.class, BilledCreator.class)) {
            OptionalFieldCases.run(format, type, true);
        }
    }

    @JsonDeserialize(builder = Built.Builder.class)
    @tools.jackson.databind.annotation.JsonDeserialize(builder = Built.Builder.class)
    static final class Built {
        public final long debt;
        public final String patient;
        public final String currency;

        private Built(Builder builder) {
            debt = builder.debt;
            patient = Objects.requireNonNull(builder.patient);
            currency = builder.currency;
        }

        static final class Builder {
            private long debt;
            private String patient;
            private String currency = "EUR";

            Builder withDebt(long debt) {
                this.debt = debt;
                return this;
            }

            Builder withPatient(String patient) {
                this.patient = patient;
                return this;
            }

            Builder withCurrency(String currency) {
                this.currency = currency;
                return this;
            }

            Built build() {
                return new Built(this);
            }
        }
    }

    /** A builder's initializers are defaults, and its own failure names the missing key. */
    @Test
    void checksBuilders() {
        reads("{'debt':0,'patient':'p','currency':'EUR'}", Built.class, "{'debt':0,'patient':'p'}");
        fails("debt", Built.class, "{'patient':'SECRET'}");
        fails("patient", Built.class, "{'debt':1,'currency':'SECRET'}");
    }

    static final class Marked {
        @JsonProperty(defaultValue = "0")
        public long fee;

        @JsonProperty(defaultValue = "false")
        public boolean paid;

        @JsonProperty(defaultValue = "0.00")
        public BigDecimal tip;

        @JsonProperty(defaultValue = "PT1M")
        public Duration pause;

        @JsonProperty(defaultValue = "[1]")
        public List<Integer> rooms;

        @JsonInclude(JsonInclude.Include.NON_NULL)
        public String note;

        @JsonInclude(JsonInclude.Include.NON_DEFAULT)
        public int extra;

        public List<String> tags = new ArrayList<>();
    }

    record Misdeclared(@JsonProperty(defaultValue = "none") int count) {}

    /** Annotations declare the defaults that an initializer cannot show. */
    @Test
    void readsDeclaredDefaults() {
        reads(
                "{'fee':0,'paid':false,'tip':'0.00','pause':'PT1M','rooms':[1],'tags':[]}",
                Marked.class,
                "{}");
        fails("fee", Marked.class, "{'fee':null}");
        fails("count", Misdeclared.class, "{}");
    }

    static final class Computed {
        private long cents;
        private String code = "EUR";

        public BigDecimal getDebt() {
            return BigDecimal.valueOf(cents, 2);
        }

        public void setDebt(BigDecimal debt) {
            cents = debt.movePointRight(2).longValueExact();
        }

        public String getCurrency() {
            return code;
        }

        public void setCurrency(String currency) {
            code = currency;
        }

        /** Reads a key that only old events have. */
        public void setUnit(String unit) {
            code = unit;
        }

        public List<String> getLabels() {
            return List.of(code);
        }
    }

    /** A getter cannot disguise a zero, and accessors without a field need no key. */
    @Test
    void looksBehindAccessors() {
        fails("debt", Computed.class, "{'currency':'SECRET'}");
        assertEquals("EUR", decode(format, Computed.class, "{\"debt\":\"1\"}").getCurrency());
    }

    static final class Flat {
        @JsonUnwrapped(prefix = "last_")
        public Charge last;

        public Map<String, Charge[]> earlier = Map.of();
    }

    /** An old version's class, which an upcaster reads and nothing writes. */
    static final class ReadOnly {
        final String patient;
        long debt;

        @JsonCreator
        ReadOnly(@JsonProperty("patient") String patient) {
            this.patient = patient;
        }

        public void setDebt(long debt) {
            this.debt = debt;
        }
    }

    @JsonAutoDetect(fieldVisibility = JsonAutoDetect.Visibility.ANY)
    static final class Delegating {
        final long debt;

        @JsonCreator(mode = JsonCreator.Mode.DELEGATING)
        Delegating(Map<String, Long> all) {
            debt = all.getOrDefault("debt", 0L);
        }
    }

    @JsonTypeInfo(
            use = JsonTypeInfo.Id.NAME,
            include = JsonTypeInfo.As.EXISTING_PROPERTY,
            property = "kind")
    @JsonTypeName("cash")
    static final class Cash {
        public long debt;

        public String getKind() {
            return "cash";
        }

        public void setKind(String kind) {}
    }

    /** The rule also holds where Jackson renames or does not write the keys. */
    @Test
    void checksEveryObject() {
        reads("{'last_debt':1,'last_currency':'EUR','earlier':{}}", Flat.class, "{'last_debt':1}");
        fails("last_debt", Flat.class, "{'debt':1}");
        fails("earlier[*][0].debt", Flat.class, "{'last_debt':1,'earlier':{'SECRET':[{}]}}");
        fails("debt", ReadOnly.class, "{'patient':'SECRET'}");
        fails("patient", ReadOnly.class, "{'debt':1}");
        reads("{'debt':1,'kind':'cash'}", Cash.class, "{'kind':'cash','debt':1}");
        fails("debt", Cash.class, "{'kind':'cash'}");
        reads("{'debt':0}", Delegating.class, "{}");
    }

    @JsonFormat(shape = JsonFormat.Shape.ARRAY)
    static final class Tuple {
        public String patient;
        public long debt;
        public int rank = 1;

        @JsonProperty(defaultValue = "9")
        public int room;
    }

    @JsonFormat(shape = JsonFormat.Shape.ARRAY)
    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME)
    @JsonTypeName("pair")
    record Pair(long debt, Optional<String> note) {}

    static final class Dose {
        public long morning;
        public long noon;
        public long evening;
    }

    static final class Plan {
        @JsonFormat(shape = JsonFormat.Shape.ARRAY)
        @JsonIgnoreProperties("noon")
        public Dose dose;

        @JsonFormat(shape = JsonFormat.Shape.ARRAY)
        public List<Dose> earlier = List.of();
    }

    /** The elements that an array lacks are missing keys, and extra ones are unknown keys. */
    @Test
    void checksClassesStoredAsArrays() {
        reads("['p',2,3,4]", Tuple.class, "['p',2,3,4,[5]]");
        reads("['p',0,1,9]", Tuple.class, "['p',0]");
        fails("debt", Tuple.class, "['SECRET']");
        fails("debt", Tuple.class, "['SECRET',null]");
        reads("['pair',[1,null]]", Pair.class, "['pair',[1]]");
        fails("debt", Pair.class, "['pair',[]]");
        String plan = "{'dose':[1,3],'earlier':[[4,5,6]]}";
        reads(plan, Plan.class, plan);
        fails("dose.evening", Plan.class, "{'dose':[1]}");
        fails("earlier[0].evening", Plan.class, "{'dose':[1,3],'earlier':[[4,5]]}");
    }

    static final class Lenient {
        @JsonSetter(nulls = Nulls.SKIP)
        public long debt;

        @JsonSetter(nulls = Nulls.SKIP)
        public int rank = 1;

        public String note;
    }

    record Emptied(@JsonSetter(nulls = Nulls.AS_EMPTY) long debt) {}

    /** Null never becomes zero, but a reference that was stored as null stays readable. */
    @Test
    void checksNulls() {
        reads(
                "{'debt':0,'rank':1,'note':null}",
                Lenient.class,
                "{'debt':0,'rank':null,'note':null}");
        fails("debt", Lenient.class, "{'debt':null,'note':'SECRET'}");
        fails("debt", Lenient.class, "{'Debt':null,'note':'SECRET'}");
        fails("debt", Emptied.class, "{'debt':null}");
    }

    static final class Merged {
        @JsonMerge public Charge charge = new Charge();
    }

    static final class External {
        @JsonTypeInfo(
                use = JsonTypeInfo.Id.NAME,
                include = JsonTypeInfo.As.EXTERNAL_PROPERTY,
                property = "kind")
        @JsonSubTypes(@JsonSubTypes.Type(value = Charge.class, name = "charge"))
        public Object item;
    }

    @JsonIdentityInfo(generator = ObjectIdGenerators.PropertyGenerator.class, property = "id")
    static final class Identified {
        public long id;
    }

    record Spread(int rank, @JsonUnwrapped Charge charge) {}

    /** Jackson reads these properties in other ways than ordinary ones. */
    @Test
    void checksSpecialProperties() {
        reads("{'charge':{'debt':1,'currency':'EUR'}}", Merged.class, "{'charge':{'debt':1}}");
        fails("charge.debt", Merged.class, "{'charge':{}}");
        reads(
                "{'item':{'debt':1,'currency':'EUR'},'kind':'charge'}",
                External.class,
                "{'kind':'charge','item':{'debt':1}}");
        fails("item", External.class, "{}");
        reads("{'id':0}", Identified.class, "{'id':0}");
        fails("id", Identified.class, "{'other':1}");
        reads("{'rank':1,'debt':2,'currency':'EUR'}", Spread.class, "{'rank':1,'debt':2}");
        fails("debt", Spread.class, "{'rank':1}");
    }

    static final class Optionals {
        public Optional<String> note;
        public OptionalInt room;
        public Optional<String> currency = Optional.of("EUR");
    }

    /** A bean's missing Optional is empty, like a record's, unless it has an initializer. */
    @Test
    void readsMissingOptionalsAsEmpty() {
        Optionals read = decode(format, Optionals.class, "{}");
        assertEquals(Optional.empty(), read.note);
        assertEquals(OptionalInt.empty(), read.room);
        assertEquals(Optional.of("EUR"), read.currency);
    }
}
