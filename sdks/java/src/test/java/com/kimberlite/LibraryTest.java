package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

import java.io.File;
import java.io.InputStream;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;

/** Tests of finding and loading the native library in difficult environments. */
class LibraryTest {
    /** Run by the tests in a separate virtual machine or class loader. */
    public static final class Program {
        private Program() {}

        /** Connects and writes, or prints the error. */
        public static void main(String[] arguments) {
            try (KimberliteClient client = KimberliteClient.connect("memory:")) {
                client.createStream("events", DataClass.NON_PHI);
                System.out.println("works " + client.streams().size());
            } catch (UnsatisfiedLinkError | VersionMismatchException e) {
                System.out.println(e.getMessage());
            }
        }
    }

    private static String run(Path folder, String... options) throws Exception {
        List<String> command = Programs.java(options);
        command.add(Program.class.getName());
        Programs.Output output = Programs.run(command, folder);
        assertEquals(0, output.exitCode(), output.text());
        return output.text();
    }

    /** The library leaves no file in the temporary folder. */
    @Test
    void nothingIsLeftBehind(@TempDir Path folder) throws Exception {
        assertEquals("works 1\n", run(folder, "-Djava.io.tmpdir=" + folder));
        try (Stream<Path> left = Files.list(folder)) {
            // The virtual machine's own statistics do not matter.
            String statistics = "hsperfdata_" + System.getProperty("user.name");
            assertEquals(List.of(), left.filter(path -> !path.endsWith(statistics)).toList());
        }
    }

    /** Connecting links no lambda of this package, which would dominate a cold start. */
    @Test
    void connectingLinksNoLambdas(@TempDir Path folder) throws Exception {
        List<String> loaded =
                run(folder, "-verbose:class")
                        .lines()
                        .filter(line -> line.contains(" com.kimberlite."))
                        .toList();
        assertTrue(loaded.size() > 10);
        assertEquals(List.of(), loaded.stream().filter(line -> line.contains("$$Lambda")).toList());
    }

    /** Runs a command in which programs cannot be run from a folder. */
    private static Programs.Output withNoexec(Path folder, List<String> command) throws Exception {
        List<String> shell =
                new ArrayList<>(
                        List.of(
                                "unshare",
                                "--mount",
                                "--map-root-user",
                                "sh",
                                "-c",
                                "mount -t tmpfs -o noexec none \"$0\" && exec \"$@\"",
                                folder.toString()));
        shell.addAll(command);
        return Programs.run(shell, null);
    }

    /**
     * If programs cannot be run from the temporary folder, as on hardened servers, another folder
     * is used. If no folder works, the error names each that was tried and the remedy.
     */
    @Test
    void temporaryFolderWithoutPrograms(@TempDir Path folder) throws Exception {
        assumeTrue(
                withNoexec(folder, List.of("true")).exitCode() == 0,
                "this system does not allow mounting a folder");
        List<String> command = Programs.java("-Djava.io.tmpdir=" + folder, Program.class.getName());
        assertEquals("works 1\n", withNoexec(folder, command).text());

        List<String> homeless =
                new ArrayList<>(List.of("env", "-u", "XDG_RUNTIME_DIR", "-u", "XDG_CACHE_HOME"));
        homeless.addAll(
                Programs.java(
                        "-Djava.io.tmpdir=" + folder,
                        "-Duser.home=" + folder.resolve("none"),
                        Program.class.getName()));
        String error = withNoexec(folder, homeless).text();
        assertTrue(error.contains("\n  " + folder + ": "), error);
        assertTrue(error.contains("\n  " + folder.resolve("none") + ": "), error);
        assertTrue(error.contains("kimberlite.native.path"), error);
    }

    /** The property can be the path of a library, or of a folder to copy it to. */
    @Test
    void thePropertyChoosesTheLibrary(@TempDir Path folder) throws Exception {
        String property = "-Dkimberlite.native.path=";
        assertEquals("works 1\n", run(folder, property + folder));
        String missing = folder.resolve("missing.so").toString();
        String error = run(folder, property + missing);
        assertTrue(error.contains(missing), error);
    }

    /** A library that the property names gets the jar's engine library if it has none. */
    @Test
    void aLoneLibraryGetsTheEngine(@TempDir Path folder) throws Exception {
        String name = System.mapLibraryName("kimberlite_jni");
        Path built = Path.of(System.getProperty("kimberlite.server")).resolveSibling(name);
        Path copy = Files.copy(built, folder.resolve(name));
        assertEquals("works 1\n", run(folder, "-Dkimberlite.native.path=" + copy));
    }

    /** A library that does not match its checksum in the jar is not loaded. */
    @Test
    void aDamagedJarIsRejected(@TempDir Path folder) throws Exception {
        Path jar = folder.resolve("damaged.jar");
        String loader = "com/kimberlite/NativeLibrary.class";
        try (ZipOutputStream out = new ZipOutputStream(Files.newOutputStream(jar));
                InputStream code = LibraryTest.class.getResourceAsStream("/" + loader)) {
            out.setLevel(0);
            out.putNextEntry(new ZipEntry(loader));
            code.transferTo(out);
            String library = System.mapLibraryName("kimberlite_jni");
            out.putNextEntry(new ZipEntry("native/riscv64-macos/" + library));
            out.write("intact".getBytes(ISO_8859_1));
        }
        String damaged = Files.readString(jar, ISO_8859_1).replace("intact", "broken");
        Files.writeString(jar, damaged, ISO_8859_1);
        String path = jar + File.pathSeparator + System.getProperty("java.class.path");
        String property = "-Dkimberlite.native.path=" + folder;
        String error =
                run(folder, "-cp", path, property, "-Dos.name=Mac OS X", "-Dos.arch=riscv64");
        assertTrue(error.contains("damaged.jar is damaged"), error);
    }

    /** A jar of another platform names the classifier that is needed. */
    @Test
    void theMissingClassifierIsNamed(@TempDir Path folder) throws Exception {
        String error = run(folder, "-Dos.name=Mac OS X", "-Dos.arch=riscv64");
        assertTrue(error.contains("with the classifier riscv64-macos."), error);
    }

    /** A library with another ABI version is refused; the error has both versions and the path. */
    @Test
    void otherVersionsAreRefused(@TempDir Path folder) throws Exception {
        Path source = folder.resolve("other.c");
        Path library = folder.resolve("other.so");
        Files.writeString(
                source,
                "int Java_com_kimberlite_Native_abiVersion(void *e, void *c) { return 4711; }\n");
        Programs.Output compiled =
                Programs.run(
                        List.of(
                                "cc",
                                "-shared",
                                "-fPIC",
                                "-o",
                                library.toString(),
                                source.toString()),
                        folder);
        assertEquals(0, compiled.exitCode(), compiled.text());
        String error = run(folder, "-Dkimberlite.native.path=" + library);
        assertTrue(error.contains("4711") && error.contains(library.toString()), error);
    }

    /**
     * A second class loader, such as that of a second web application, has its own copy of the
     * library.
     */
    @Test
    void classLoadersShareNothing() throws Exception {
        URL[] classes =
                Arrays.stream(System.getProperty("java.class.path").split(File.pathSeparator))
                        .map(path -> url(Path.of(path)))
                        .toArray(URL[]::new);
        List<Class<?>> seen = new ArrayList<>();
        for (int i = 0; i < 2; i++) {
            try (URLClassLoader loader =
                    new URLClassLoader(classes, ClassLoader.getPlatformClassLoader())) {
                Class<?> client = loader.loadClass(KimberliteClient.class.getName());
                Object opened =
                        client.getMethod("connect", String[].class)
                                .invoke(null, (Object) new String[] {"memory:shared"});
                // Each has its own database with this name, and does not see the other's.
                Object streams = client.getMethod("streams").invoke(opened);
                assertEquals(List.of(), streams);
                Class<?> dataClass = loader.loadClass(DataClass.class.getName());
                client.getMethod("createStream", String.class, dataClass)
                        .invoke(opened, "events", dataClass.getEnumConstants()[0]);
                seen.add(client);
            }
        }
        assertNotSame(seen.get(0), seen.get(1));
    }

    private static URL url(Path path) {
        try {
            return path.toUri().toURL();
        } catch (java.net.MalformedURLException e) {
            throw new IllegalArgumentException(e);
        }
    }
}
