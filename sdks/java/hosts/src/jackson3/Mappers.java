package com.kimberlite;

import tools.jackson.databind.json.JsonMapper;

/** The formats of an application with Jackson 3. */
final class Mappers {
    static final EventFormat PLAIN = Jackson3Format.of(new JsonMapper());

    /** With the modules that Spring Boot registers, such as Kotlin's. */
    static final EventFormat MODULES =
            Jackson3Format.of(JsonMapper.builder().findAndAddModules().build());

    /** A class of the other Jackson, which the application lacks. */
    static final String ABSENT = "com.fasterxml.jackson.databind.ObjectMapper";

    private Mappers() {}
}
