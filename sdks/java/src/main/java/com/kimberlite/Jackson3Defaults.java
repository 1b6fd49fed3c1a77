package com.kimberlite;

import com.fasterxml.jackson.annotation.JsonFormat;

import tools.jackson.core.JsonGenerator;
import tools.jackson.core.StreamWriteFeature;
import tools.jackson.core.json.JsonWriteFeature;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.cfg.MapperBuilder;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.ext.javatime.ser.MonthSerializer;
import tools.jackson.databind.introspect.AccessorNamingStrategy;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.AnnotatedField;
import tools.jackson.databind.introspect.AnnotatedMethod;
import tools.jackson.databind.introspect.DefaultAccessorNamingStrategy;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.ValueSerializerModifier;
import tools.jackson.databind.ser.jdk.EnumSerializer;
import tools.jackson.databind.ser.jdk.JDKKeySerializers;
import tools.jackson.databind.ser.jdk.JDKStringLikeSerializer;
import tools.jackson.databind.ser.std.ToStringSerializer;

import java.time.Month;
import java.time.Year;
import java.util.Locale;

/** Makes Jackson 3 write what Jackson 2 does, because stored events outlive an upgrade. */
// Jackson's base classes are Serializable, but this mapper is never serialized.
@SuppressWarnings("serial")
final class Jackson3Defaults {
    private Jackson3Defaults() {}

    /** Restores the defaults of Jackson 2 that affect the stored bytes or how they are read. */
    static void revert(MapperBuilder<?, ?> builder) {
        boolean detectsNames = builder.isEnabled(MapperFeature.DETECT_PARAMETER_NAMES);
        builder.configureForJackson2();
        builder.configure(MapperFeature.DETECT_PARAMETER_NAMES, detectsNames);
        builder.disable(StreamWriteFeature.USE_FAST_DOUBLE_WRITER);
        if (builder instanceof JsonMapper.Builder json) {
            json.disable(JsonWriteFeature.COMBINE_UNICODE_SURROGATES_IN_UTF8);
        }
        // A constructor with parameters would overwrite the initializers of missing fields.
        var constructors = builder.baseSettings().getConstructorDetector();
        if (constructors != null) {
            builder.constructorDetector(
                    constructors.withAllowImplicitWithDefaultConstructor(false));
        }
        if (builder.baseSettings().getAccessorNaming()
                instanceof DefaultAccessorNamingStrategy.Provider naming) {
            builder.accessorNaming(new Accessors(naming.withFirstCharAcceptance(true, true)));
        }
        setFormat(builder, Year.class, JacksonRules.AS_STRING);
        setFormat(builder, java.sql.Date.class, JsonFormat.Value.forPattern("yyyy-MM-dd"));
        builder.addModule(new SimpleModule().setSerializerModifier(new JdkTypes()));
    }

    /** Sets a type's format, unless the application has. */
    static void setFormat(MapperBuilder<?, ?> builder, Class<?> type, JsonFormat.Value format) {
        builder.withConfigOverride(
                type,
                override -> {
                    if (override.getFormat() == null) {
                        override.setFormat(format);
                    }
                });
    }

    /** Writes a Month by its name, a Locale as in en_GB, and a numeric enum by its ordinal. */
    private static final class JdkTypes extends ValueSerializerModifier {
        @Override
        public ValueSerializer<?> modifySerializer(
                SerializationConfig config,
                BeanDescription.Supplier bean,
                ValueSerializer<?> serializer) {
            if (bean.getBeanClass() == Locale.class
                    && serializer instanceof JDKStringLikeSerializer) {
                return ToStringSerializer.instance;
            }
            JsonFormat.Value format = config.getDefaultPropertyFormat(Month.class);
            return serializer instanceof MonthSerializer
                    ? EnumSerializer.construct(Month.class, config, bean.get(), format)
                    : serializer;
        }

        @Override
        public ValueSerializer<?> modifyKeySerializer(
                SerializationConfig config,
                JavaType type,
                BeanDescription.Supplier bean,
                ValueSerializer<?> serializer) {
            return type.hasRawClass(Locale.class) && serializer instanceof JDKKeySerializers.Default
                    ? new LocaleKey()
                    : serializer;
        }

        @Override
        public ValueSerializer<?> modifyEnumSerializer(
                SerializationConfig config,
                JavaType type,
                BeanDescription.Supplier bean,
                ValueSerializer<?> serializer) {
            return serializer.getClass() == EnumSerializer.class
                    ? new Jackson3Ordinals.Writer((EnumSerializer) serializer)
                    : serializer;
        }
    }

    private static final class LocaleKey extends ValueSerializer<Locale> {
        @Override
        public void serialize(Locale locale, JsonGenerator json, SerializationContext context) {
            json.writeName(locale.toString());
        }
    }

    private static final class Accessors extends AccessorNamingStrategy.Provider {
        private final AccessorNamingStrategy.Provider base;

        Accessors(AccessorNamingStrategy.Provider base) {
            this.base = base;
        }

        @Override
        public AccessorNamingStrategy forPOJO(MapperConfig<?> config, AnnotatedClass type) {
            return new LowerCase(base.forPOJO(config, type));
        }

        @Override
        public AccessorNamingStrategy forBuilder(
                MapperConfig<?> config, AnnotatedClass builder, BeanDescription built) {
            return new LowerCase(base.forBuilder(config, builder, built));
        }

        @Override
        public AccessorNamingStrategy forRecord(MapperConfig<?> config, AnnotatedClass type) {
            return base.forRecord(config, type);
        }
    }

    /** Converts all leading capitals of an accessor's name, so that getURL has the key url. */
    private static final class LowerCase extends AccessorNamingStrategy {
        private final AccessorNamingStrategy base;

        LowerCase(AccessorNamingStrategy base) {
            this.base = base;
        }

        private static String lower(String name) {
            if (name == null) {
                return null;
            }
            int end = (int) name.chars().takeWhile(Character::isUpperCase).count();
            return name.substring(0, end).toLowerCase(Locale.ROOT) + name.substring(end);
        }

        @Override
        public String findNameForIsGetter(AnnotatedMethod method, String name) {
            return lower(base.findNameForIsGetter(method, name));
        }

        @Override
        public String findNameForRegularGetter(AnnotatedMethod method, String name) {
            return lower(base.findNameForRegularGetter(method, name));
        }

        @Override
        public String findNameForMutator(AnnotatedMethod method, String name) {
            return lower(base.findNameForMutator(method, name));
        }

        @Override
        public String modifyFieldName(AnnotatedField field, String name) {
            return base.modifyFieldName(field, name);
        }
    }
}
