package com.kimberlite;

import com.fasterxml.jackson.databind.json.JsonMapper;

/** The formats of an application with Jackson 2. */
final class Mappers {
    static final EventFormat PLAIN = JacksonFormat.of(new JsonMapper());

    /** With the modules that Spring Boot registers, such as Kotlin's. */
    static final EventFormat MODULES =
            JacksonFormat.of(JsonMapper.builder().findAndAddModules().build());

    /** A class of the other Jackson, which the application lacks. */
    static final String ABSENT = "tools.jackson.databind.ObjectMapper";

    private Mappers() {}
}
