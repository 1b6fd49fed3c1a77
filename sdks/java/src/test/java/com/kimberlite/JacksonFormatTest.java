package com.kimberlite;

import static com.kimberlite.EventCodecTest.JSON;
import static com.kimberlite.EventCodecTest.MODULES;
import static com.kimberlite.EventCodecTest.rejected;
import static com.kimberlite.RoundTripTest.MAPPER;
import static com.kimberlite.RoundTripTest.MAPPER3;
import static com.kimberlite.RoundTripTest.decode;
import static com.kimberlite.RoundTripTest.encode;
import static com.kimberlite.RoundTripTest.failsAt;
import static com.kimberlite.RoundTripTest.unreadableAt;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAnySetter;
import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonManagedReference;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.annotation.ObjectIdGenerators;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.annotation.JsonDeserialize;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializer;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.ValueSource;

import tools.jackson.databind.json.JsonMapper;

import java.io.IOException;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.Month;
import java.time.MonthDay;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Currency;
import java.util.Date;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.OptionalInt;
import java.util.Set;
import java.util.TreeMap;

/** The classes and mappers that applications already have work as events, with either Jackson. */
@ParameterizedClass
@ValueSource(ints = {2, 3})
class JacksonFormatTest {
    private final int version;
    private final EventFormat mapper;

    JacksonFormatTest(int version) {
        this.version = version;
        mapper = version == 2 ? MAPPER : MAPPER3;
    }

    @JsonTypeInfo(use = JsonTypeInfo.Id.NAME, property = "kind")
    @JsonSubTypes({
        @JsonSubTypes.Type(value = Card.class, name = "card"),
        @JsonSubTypes.Type(value = Cash.class, name = "cash")
    })
    sealed interface Payment {}

    record Card(String lastDigits) implements Payment {}

    record Cash() implements Payment {}

    record Paid(List<Payment> payments) {}

    record Renamed(@JsonProperty("dose_mg") @JsonAlias("mg") int dose) {}

    record Mrn(@JsonValue String text) {
        @JsonCreator(mode = JsonCreator.Mode.DELEGATING)
        Mrn {}
    }

    enum Level {
        LOW,
        @JsonProperty("hi")
        HIGH
    }

    record Chart(Mrn mrn, Map<Level, Integer> counts, Level level) {}

    record Shaped(
            @JsonFormat(shape = JsonFormat.Shape.STRING) long id,
            @JsonSerialize(contentUsing = ToStringSerializer.class)
                    @tools.jackson.databind.annotation.JsonSerialize(
                            contentUsing = tools.jackson.databind.ser.std.ToStringSerializer.class)
                    List<Long> others,
            @JsonFormat(pattern = "dd.MM.yyyy") LocalDate day,
            @JsonFormat(shape = JsonFormat.Shape.NUMBER) Level level,
            @JsonFormat(shape = JsonFormat.Shape.NUMBER_INT, pattern = "MINUTES") Duration pause) {}

    record Address(String zipCode) {}

    static final class Flat {
        public int floor;

        @JsonUnwrapped(prefix = "home_")
        public Address home;
    }

    static final class Bean {
        private boolean active = true;
        transient String cache;

        public boolean isActive() {
            return active;
        }

        public void setActive(boolean active) {
            this.active = active;
        }

        public String getLabel() {
            return "derived";
        }
    }

    @JsonDeserialize(builder = Built.Builder.class)
    @tools.jackson.databind.annotation.JsonDeserialize(builder = Built.Builder.class)
    static final class Built {
        public final int bedCount;

        private Built(int bedCount) {
            this.bedCount = bedCount;
        }

        static final class Builder {
            private int bedCount;

            Builder withBedCount(int bedCount) {
                this.bedCount = bedCount;
                return this;
            }

            Built build() {
                return new Built(bedCount);
            }
        }
    }

    static final class Order {
        @JsonManagedReference public Set<Line> lines = new HashSet<>();
    }

    static final class Line {
        @JsonBackReference public Order order;
        public int count;
    }

    @JsonIdentityInfo(generator = ObjectIdGenerators.IntSequenceGenerator.class)
    static final class Ring {
        public Ring next;
    }

    static final class Extensible {
        @JsonAnyGetter @JsonAnySetter final Map<String, Integer> rest = new TreeMap<>();
    }

    record Box<T>(T content) {}

    record Queued(Deque<String> names) {}

    @SuppressWarnings("ArrayRecordComponent")
    record Misc(
            Box<Address> box,
            int[] counts,
            char grade,
            float weight,
            BigInteger big,
            URI link,
            Currency currency,
            OptionalInt age,
            Object extra,
            String none) {}

    record Timed(
            Instant at, LocalDateTime local, ZonedDateTime zoned, Period period, Duration pause) {}

    private void stores(String json, Object value) {
        assertEquals(json.replace('\'', '"'), encode(mapper, value));
    }

    /** Annotations and modules decide what is written, and each value passes the comparison. */
    @Test
    void storesOrdinaryClasses() throws Exception {
        stores(
                "{'payments':[{'kind':'card','lastDigits':'42'},{'kind':'cash'}]}",
                new Paid(List.of(new Card("42"), new Cash())));
        stores("{'kind':'cash'}", new Cash());
        stores("{'dose_mg':50}", new Renamed(50));
        stores(
                "{'mrn':'m','counts':{'LOW':1},'level':'hi'}",
                new Chart(new Mrn("m"), Map.of(Level.LOW, 1), Level.HIGH));
        stores(
                "{'id':'1','others':['2'],'day':'01.01.1970','level':1,'pause':90}",
                new Shaped(1, List.of(2L), LocalDate.EPOCH, Level.HIGH, Duration.ofMinutes(90)));
        stores("{'names':['a']}", new Queued(new ArrayDeque<>(List.of("a"))));
        Flat flat = new Flat();
        flat.home = new Address("z");
        stores("{'floor':0,'home_zipCode':'z'}", flat);
        Bean bean = new Bean();
        bean.setActive(false);
        bean.cache = "SECRET";
        stores("{'active':false,'label':'derived'}", bean);
        stores("{'bedCount':2}", new Built(2));
        Extensible extensible = new Extensible();
        extensible.rest.put("a", 1);
        stores("{'a':1}", extensible);
        stores(
                "{'box':{'content':{'zipCode':'z'}},'counts':[1],'grade':'A','weight':0.1,"
                        + "'big':10,'link':'a:b','currency':'EUR',"
                        + "'age':3,'extra':{'a':1},'none':null}",
                new Misc(
                        new Box<>(new Address("z")),
                        new int[] {1},
                        'A',
                        0.1f,
                        BigInteger.TEN,
                        URI.create("a:b"),
                        Currency.getInstance("EUR"),
                        OptionalInt.of(3),
                        Map.of("a", 1),
                        null));
        stores(
                "{'a':1}",
                version == 2 ? JSON.readTree("{\"a\":1}") : new JsonMapper().readTree("{\"a\":1}"));
        ZonedDateTime zoned = Instant.EPOCH.atZone(ZoneId.of("Africa/Cairo"));
        stores(
                "{'at':'1970-01-01T00:00:00Z','local':'1970-01-01T02:00:00',"
                        + "'zoned':'1970-01-01T02:00:00+02:00[Africa/Cairo]',"
                        + "'period':'P1M','pause':'PT1H30M'}",
                new Timed(
                        Instant.EPOCH,
                        zoned.toLocalDateTime(),
                        zoned,
                        Period.ofMonths(1),
                        Duration.ofMinutes(90)));
    }

    enum Ward {
        ICU;

        @Override
        public String toString() {
            return "Intensive care";
        }
    }

    static final class Changed {
        public Ward ward = Ward.ICU;
        public Map<Ward, Month> opens = Map.of(Ward.ICU, Month.MAY);
        public String text = "\uD83D\uDE00/";
        public double large = 1e-5;
        public final int fixed;
        private String url = "u";
        private int xRay = 1;

        Changed() {
            this(0);
        }

        public Changed(int fixed) {
            this.fixed = fixed;
        }

        public String getURL() {
            return url;
        }

        public int getxRay() {
            return xRay;
        }
    }

    record Calendars(
            Date date,
            Year year,
            YearMonth month,
            MonthDay day,
            DayOfWeek weekday,
            OffsetTime time,
            Locale locale,
            Map<Locale, Year> names,
            Duration back,
            double large) {}

    /** The defaults that Jackson 3 changed do not change what is stored. */
    @Test
    @SuppressWarnings("JavaUtilDate")
    void writesTheSameBytes() {
        stores(
                "{'ward':'ICU','opens':{'ICU':'MAY'},'text':'\\uD83D\\uDE00/',"
                        + "'large':1.0E-5,'fixed':7,'url':'u','xRay':1}",
                new Changed(7));
        var value =
                new Calendars(
                        new Date(0),
                        Year.of(2026),
                        YearMonth.of(2026, 3),
                        MonthDay.of(3, 1),
                        DayOfWeek.MONDAY,
                        OffsetTime.of(LocalTime.NOON, ZoneOffset.UTC),
                        Locale.GERMANY,
                        Map.of(Locale.UK, Year.of(1)),
                        Duration.ofMillis(-1500),
                        Double.parseDouble("2e23"));
        assertEquals(encode(MAPPER, value), encode(mapper, value));
    }

    enum Triage {
        @JsonProperty("1")
        URGENT,
        @JsonProperty("0")
        ROUTINE
    }

    record Triaged(
            @JsonFormat(shape = JsonFormat.Shape.NUMBER) Triage number,
            @JsonFormat(shape = JsonFormat.Shape.NUMBER) List<Triage> numbers,
            Triage name) {}

    /** A numeric shape stores the ordinal, even if another constant has that number as its name. */
    @Test
    void numericEnumsAreOrdinals() {
        var value = new Triaged(Triage.URGENT, List.of(Triage.ROUTINE), Triage.URGENT);
        String json = "{\"number\":0,\"numbers\":[1],\"name\":\"1\"}";
        assertEquals(json, encode(mapper, value));
        assertEquals(value, decode(mapper, Triaged.class, json));
    }

    /** Cycles that the mapper can store are compared, and others fail. */
    @Test
    void handlesCycles() {
        Ring ring = new Ring();
        ring.next = ring;
        stores("{'@id':1,'next':1}", ring);
        Order order = new Order();
        for (int i = 0; i < 100; i++) {
            Line line = new Line();
            line.order = order;
            line.count = i;
            order.lines.add(line);
        }
        assertEquals(100, decode(mapper, Order.class, encode(mapper, order)).lines.size());
        List<Object> loop = new ArrayList<>();
        loop.add(loop);
        rejected(InvalidArgumentException.class, () -> encode(mapper, new Box<>(loop)));
        String deep = "{\"next\":".repeat(400) + "null" + "}".repeat(400);
        var failure = rejected(EventDecodeException.class, () -> decode(mapper, Chain.class, deep));
        assertTrue(failure.detail().endsWith("nested more than 64 deep"), failure.detail());
    }

    record Chain(Chain next) {}

    /** Other spellings reach subtypes and builders, and an alias counts as an exact key. */
    @Test
    void matchesNames() {
        assertEquals(
                new Paid(List.of(new Card("1"))),
                decode(
                        mapper,
                        Paid.class,
                        "{\"Payments\":[{\"last_digits\":\"1\",\"kind\":\"card\"}]}"));
        assertEquals(2, decode(mapper, Built.class, "{\"bed_count\":2}").bedCount);
        assertEquals(new Renamed(1), decode(mapper, Renamed.class, "{\"mg\":1,\"DoseMg\":2}"));
        assertEquals(new Renamed(2), decode(mapper, Renamed.class, "{\"DoseMg\":2}"));
    }

    @Retention(RetentionPolicy.RUNTIME)
    @Target(ElementType.TYPE_USE)
    @interface Nullable {}

    record Sparse(
            int count,
            @Nullable String note,
            @JsonInclude(JsonInclude.Include.NON_DEFAULT) int extra) {}

    /** A missing or mistyped value never becomes null or zero unless its declaration allows it. */
    @Test
    void doesNotGuess() {
        assertEquals(new Sparse(1, null, 0), decode(mapper, Sparse.class, "{\"count\":1}"));
        unreadableAt("count", mapper, Sparse.class, "{}");
        unreadableAt("zipCode", mapper, Address.class, "{}");
        unreadableAt("active", mapper, Bean.class, "{\"active\":null}");
        unreadableAt("bedCount", mapper, Built.class, "{\"bedCount\":\"SECRET\"}");
        unreadableAt("[*]", mapper, Extensible.class, "{\"SECRET\":true}");
        unreadableAt("level", mapper, Chart.class, "{\"mrn\":\"m\",\"counts\":{},\"level\":0}");
        unreadableAt("payments[0]", mapper, Paid.class, "{\"payments\":[{\"kind\":\"SECRET\"}]}");
    }

    record Account(long accountId, String apiKey, String nickName) {}

    interface HidesKey {
        @JsonIgnore
        String apiKey();
    }

    /** The mapper's own configuration applies, and the mapper is not modified. */
    @Test
    void usesTheMapper() throws Exception {
        ObjectMapper two =
                MODULES.copy()
                        .setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
                        .setDefaultPropertyInclusion(JsonInclude.Include.NON_NULL)
                        .addMixIn(Account.class, HidesKey.class)
                        .registerModule(
                                new SimpleModule()
                                        .addSerializer(long.class, ToStringSerializer.instance)
                                        .addSerializer(Long.class, ToStringSerializer.instance));
        var asString = tools.jackson.databind.ser.std.ToStringSerializer.instance;
        JsonMapper three =
                JsonMapper.builder()
                        .propertyNamingStrategy(
                                tools.jackson.databind.PropertyNamingStrategies.SNAKE_CASE)
                        .changeDefaultPropertyInclusion(
                                all -> all.withValueInclusion(JsonInclude.Include.NON_NULL))
                        .addMixIn(Account.class, HidesKey.class)
                        .addModule(
                                new tools.jackson.databind.module.SimpleModule()
                                        .addSerializer(long.class, asString)
                                        .addSerializer(Long.class, asString))
                        .build();
        EventFormat format = version == 2 ? JacksonFormat.of(two) : Jackson3Format.of(three);
        assertEquals("{\"account_id\":\"7\"}", encode(format, new Account(7, "SECRET", null)));
        assertEquals(
                new Account(7, null, null),
                decode(format, Account.class, "{\"accountId\":\"7\",\"ApiKey\":\"x\"}"));
        unreadableAt("account_id", format, Account.class, "{}");
        assertEquals("[1,0.0]", two.writeValueAsString(List.of(BigDecimal.ONE, Instant.EPOCH)));
        assertEquals("1", three.rebuild().build().writeValueAsString(BigDecimal.ONE));
    }

    static final class Nesting extends JsonDeserializer<String> {
        @Override
        public String deserialize(JsonParser parser, DeserializationContext context)
                throws IOException {
            return parser.readValueAs(String.class);
        }
    }

    record Custom(@JsonDeserialize(using = Nesting.class) String text, int count) {}

    /** A deserializer can read a nested value, as Kotlin's does, but an event has only one. */
    @Test
    void readsOneValue() {
        stores("{'text':'a','count':1}", new Custom("a", 1));
        rejected(
                EventDecodeException.class,
                () -> decode(mapper, Address.class, "{\"zipCode\":\"z\"} 1"));
    }

    record Task(Runnable action) {}

    record Rounded(@JsonFormat(pattern = "HH:mm") LocalTime time) {}

    /** A missing module, an abstract type and lost precision are reported with the field. */
    @Test
    void namesWhatItCannotStore() {
        failsAt(
                "at",
                JacksonFormat.of(new ObjectMapper()),
                new Timed(Instant.EPOCH, null, null, null, null));
        failsAt("action", mapper, new Task(() -> {}));
        failsAt("time", mapper, new Rounded(LocalTime.of(1, 2, 3)));
    }
}
