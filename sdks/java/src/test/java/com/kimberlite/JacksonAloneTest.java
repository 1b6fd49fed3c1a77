package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.annotation.JsonProperty;

import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

import javax.tools.ToolProvider;

/** A program needs only its own version of Jackson, on the class path and on the module path. */
class JacksonAloneTest {
    @SuppressWarnings("InlineFormatString") // A whole program would hide the steps of the test.
    private static final String PROGRAM =
            """
            package clinic;

            import com.kimberlite.*;

            public class Main {
                public static class Billed {
                    public long debt = 7;
                }

                public static void main(String[] arguments) {
                    var format = %s.of(new %s.databind.ObjectMapper());
                    // Frameworks list the methods of their beans, which loads each parameter type.
                    format.getClass().getDeclaredMethods();
                    var codec = new EventCodec<Billed>(format).withType("t", Billed.class);
                    codec.getClass().getDeclaredMethods();
                    Event old = Event.recorded(NewEvent.of("{}").withType("t"), 0, 0);
                    System.out.print(codec.encode(codec.decode(old).orElseThrow()).text());
                }
            }
            """;

    private static String location(Class<?> type) throws Exception {
        return Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
    }

    /** The program compiles and runs. */
    @ParameterizedTest
    @CsvSource({
        "JacksonFormat, com.fasterxml.jackson, --class-path",
        "JacksonFormat, com.fasterxml.jackson, --module-path",
        "Jackson3Format, tools.jackson, --class-path",
        "Jackson3Format, tools.jackson, --module-path",
    })
    void runs(String format, String jackson, String option, @TempDir Path folder) throws Exception {
        String path =
                String.join(
                        File.pathSeparator,
                        location(EventCodec.class),
                        location(JsonProperty.class),
                        location(Class.forName(jackson + ".core.JsonParser")),
                        location(Class.forName(jackson + ".databind.ObjectMapper")));
        boolean isModule = option.equals("--module-path");
        String out = folder.resolve("out").toString();
        Path main =
                Files.writeString(folder.resolve("Main.java"), PROGRAM.formatted(format, jackson));
        var javac =
                new ArrayList<>(List.of("-proc:none", "-d", out, option, path, main.toString()));
        if (isModule) {
            String module =
                    "open module clinic { requires com.kimberlite.client; requires "
                            + jackson
                            + ".databind; }";
            javac.add(Files.writeString(folder.resolve("module-info.java"), module).toString());
        }
        assertEquals(
                0,
                ToolProvider.getSystemJavaCompiler()
                        .run(null, null, null, javac.toArray(String[]::new)));
        List<String> java = Programs.java();
        java.subList(java.indexOf("-cp"), java.size()).clear();
        java.addAll(
                List.of(
                        "--enable-native-access="
                                + (isModule ? "com.kimberlite.client" : "ALL-UNNAMED"),
                        option,
                        path + File.pathSeparator + out));
        java.add(isModule ? "--module=clinic/clinic.Main" : "clinic.Main");
        assertEquals(new Programs.Output(0, "{\"debt\":7}"), Programs.run(java, folder));
    }
}
