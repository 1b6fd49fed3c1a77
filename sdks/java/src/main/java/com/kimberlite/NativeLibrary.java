package com.kimberlite;

import java.io.File;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.net.URISyntaxException;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.FileAttribute;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.CodeSource;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.zip.CRC32;
import java.util.zip.ZipFile;

/**
 * Finds and loads the native library, and the engine library that embedded databases need.
 *
 * <p>Both are resources of this package. Each class loader copies them to its own private folder,
 * because the virtual machine loads a file for only one class loader. A file is deleted once it is
 * loaded, if the system allows that.
 */
@SuppressWarnings("restricted") // The README tells users to enable native access.
final class NativeLibrary {
    /** The property with the path of a library, or of the folder to copy it to. */
    static final String PATH_PROPERTY = "kimberlite.native.path";

    private static final String NAME = System.mapLibraryName("kimberlite_jni");
    private static final String ENGINE = System.mapLibraryName("kimberlite_embedded");
    private static final int BUFFER_BYTES = 64 * 1024;
    private static final int ATTEMPTS = 100;
    private static boolean loaded;

    private NativeLibrary() {}

    /**
     * Loads the library, unless it is loaded already.
     *
     * @throws UnsatisfiedLinkError with each path that was tried
     */
    static synchronized void load() {
        if (loaded) {
            return;
        }
        checkPackage();
        String chosen = System.getProperty(PATH_PROPERTY);
        String path;
        if (chosen != null && !Files.isDirectory(Path.of(chosen))) {
            path = Path.of(chosen).toAbsolutePath().toString();
            System.load(path);
        } else {
            path = extract(NAME, chosen);
        }
        int version = Native.abiVersion();
        if (version != Abi.VERSION) {
            throw new VersionMismatchException(
                    String.format(
                            "the library %s has version %d of the C ABI, but this package needs %d;"
                                    + " remove the property %s, or set it to a library of the same"
                                    + " version",
                            path, version, Abi.VERSION, PATH_PROPERTY));
        }
        loaded = true;
    }

    /**
     * Loads the engine library for an address, unless another thread has done so.
     *
     * @throws UnsatisfiedLinkError with each path that was tried
     */
    static synchronized void loadEngine(byte[] address) {
        if (!Native.engineIsNeeded(address)) {
            return;
        }
        String chosen = System.getProperty(PATH_PROPERTY);
        if (chosen == null || Files.isDirectory(Path.of(chosen))) {
            extract(ENGINE, chosen);
        } else if (!Files.exists(Path.of(chosen).resolveSibling(ENGINE))) {
            // Otherwise, the native library finds the engine library in its own directory.
            extract(ENGINE, null);
        }
    }

    /**
     * The native library finds its methods by the package's name, which some build tools change.
     */
    private static void checkPackage() {
        // The name is split because tools that rename the package would otherwise also change this
        // text.
        String real = String.join(".", "com", "kimberlite");
        String here = NativeLibrary.class.getPackageName();
        if (!here.equals(real)) {
            throw new UnsatisfiedLinkError(
                    String.format(
                            "the package %s was renamed to %s, and its native library cannot find"
                                    + " it there; exclude %s from relocation, such as by <exclude>"
                                    + " in Maven's shade plugin",
                            real, here, real));
        }
    }

    /** Folders from which programs may run; that is often not allowed in the temporary folder. */
    private static List<Path> fallbackFolders() {
        List<Path> folders = new ArrayList<>();
        for (String variable : List.of("XDG_RUNTIME_DIR", "XDG_CACHE_HOME", "LOCALAPPDATA")) {
            String value = System.getenv(variable);
            if (value != null && !value.isEmpty()) {
                folders.add(Path.of(value));
            }
        }
        Path home = Path.of(System.getProperty("user.home"));
        folders.add(home.resolve(".cache"));
        folders.add(home);
        return folders;
    }

    /**
     * The platform's name in the resources: the operating system and processor, as Rust names them.
     */
    private static String platform() {
        String os = System.getProperty("os.name").toLowerCase(Locale.ROOT);
        String arch = System.getProperty("os.arch").toLowerCase(Locale.ROOT);
        String system = os.startsWith("mac") ? "macos" : os.startsWith("windows") ? "windows" : os;
        String processor =
                switch (arch) {
                    case "amd64", "x86_64" -> "x86_64";
                    case "arm64", "aarch64" -> "aarch64";
                    default -> arch;
                };
        return processor + "-" + system + (system.equals("linux") && usesMusl() ? "-musl" : "");
    }

    /** Whether this process runs on musl, as on Alpine; a system may have glibc beside it. */
    private static boolean usesMusl() {
        try (InputStream maps = new FileInputStream("/proc/self/maps")) {
            String mapped = new String(maps.readAllBytes(), StandardCharsets.ISO_8859_1);
            return mapped.contains("/ld-musl-") || mapped.contains("-linux-musl/libc.so");
        } catch (IOException e) {
            return Files.exists(Path.of("/etc/alpine-release"));
        }
    }

    private static String extract(String name, String chosen) {
        String resource = "/native/" + platform() + "/" + name;
        try (ZipFile jar = jarWith(resource)) {
            return extract(jar, resource, chosen);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /**
     * Opens this class's jar if it is a plain file that has the resource, and otherwise returns
     * null. A class loader would first search all modules of the JDK, which takes longer than the
     * copy.
     */
    private static ZipFile jarWith(String resource) {
        try {
            CodeSource source = NativeLibrary.class.getProtectionDomain().getCodeSource();
            if (source == null || source.getLocation() == null) {
                return null;
            }
            ZipFile jar = new ZipFile(new File(source.getLocation().toURI()));
            if (jar.getEntry(resource.substring(1)) == null) {
                jar.close();
                return null;
            }
            return jar;
        } catch (IOException
                | URISyntaxException
                | IllegalArgumentException
                | SecurityException e) {
            return null;
        }
    }

    private static InputStream open(ZipFile jar, String resource) throws IOException {
        if (jar != null) {
            return jar.getInputStream(jar.getEntry(resource.substring(1)));
        }
        InputStream found = NativeLibrary.class.getResourceAsStream(resource);
        if (found == null) {
            throw new UnsatisfiedLinkError(
                    resource + " cannot be read; if the jar was replaced, restart the program");
        }
        return found;
    }

    private static String extract(ZipFile jar, String resource, String chosen) {
        if (jar == null && NativeLibrary.class.getResource(resource) == null) {
            throw new UnsatisfiedLinkError(
                    String.format(
                            "this jar has no resource %s; use the jar without a classifier, or that"
                                    + " with the classifier %s. If neither exists for this"
                                    + " platform, build the library and set the property %s",
                            resource, platform(), PATH_PROPERTY));
        }
        StringBuilder tried = new StringBuilder();
        List<Path> folders = new ArrayList<>();
        folders.add(Path.of(chosen == null ? System.getProperty("java.io.tmpdir") : chosen));
        for (int i = 0; i < folders.size(); i++) {
            Path folder = folders.get(i);
            try {
                return copyAndLoad(jar, resource, folder);
            } catch (IOException | UnsatisfiedLinkError | KimberliteException e) {
                tried.append("\n  ").append(folder).append(": ").append(e);
            }
            // Reading the environment takes milliseconds, so it waits until it is needed.
            if (i == 0 && chosen == null) {
                folders.addAll(fallbackFolders());
            }
        }
        throw new UnsatisfiedLinkError(
                String.format(
                        "the native library could not be loaded from any of these directories; set"
                                + " property %s to a directory that allows execution, or to the"
                                + " library:%s",
                        PATH_PROPERTY, tried));
    }

    private static String copyAndLoad(ZipFile jar, String resource, Path folder)
            throws IOException {
        Path own = privateFolder(folder);
        boolean isEngine = resource.endsWith(ENGINE);
        Path file = own.resolve(isEngine ? ENGINE : NAME);
        try {
            long written;
            try (InputStream from = open(jar, resource);
                    OutputStream to = new FileOutputStream(file.toFile())) {
                written = checksum(from, to);
            }
            // ZipFile does not verify entries, and a damaged library would crash the process.
            if (jar != null && written != jar.getEntry(resource.substring(1)).getCrc()) {
                throw new IOException(resource + " in " + jar.getName() + " is damaged");
            }
            String path = file.toAbsolutePath().toString();
            if (isEngine) {
                Failure.check(Native.engineLoad(path.getBytes(StandardCharsets.UTF_8)));
            } else {
                System.load(path);
            }
            return path;
        } finally {
            remove(file);
            remove(own);
        }
    }

    /**
     * Creates a folder that only this user can access, so that nobody else can change the file
     * before it is loaded. {@code Files.createTempDirectory} does the same, but first initialises a
     * random number generator, which takes longer than everything else; if a name is taken, this
     * tries another one.
     */
    private static Path privateFolder(Path folder) throws IOException {
        boolean posix = folder.getFileSystem().supportedFileAttributeViews().contains("posix");
        FileAttribute<?>[] only =
                posix
                        ? new FileAttribute<?>[] {
                            PosixFilePermissions.asFileAttribute(
                                    Set.of(
                                            PosixFilePermission.OWNER_READ,
                                            PosixFilePermission.OWNER_WRITE,
                                            PosixFilePermission.OWNER_EXECUTE))
                        }
                        : new FileAttribute<?>[0];
        long number = System.nanoTime();
        for (int attempt = 0; ; attempt++) {
            try {
                String name = "kimberlite-" + Long.toUnsignedString(number + attempt, 36);
                return Files.createDirectory(folder.resolve(name), only);
            } catch (FileAlreadyExistsException e) {
                if (attempt == ATTEMPTS) {
                    throw e;
                }
            }
        }
    }

    /** Copies a stream and returns its CRC-32. */
    private static long checksum(InputStream from, OutputStream to) throws IOException {
        CRC32 crc = new CRC32();
        byte[] buffer = new byte[BUFFER_BYTES];
        for (int count = from.read(buffer); count >= 0; count = from.read(buffer)) {
            crc.update(buffer, 0, count);
            to.write(buffer, 0, count);
        }
        return crc.getValue();
    }

    /** Deletes a file now, or at the end of the process if a loaded library cannot be deleted. */
    private static void remove(Path path) {
        File file = path.toFile();
        if (!file.delete()) {
            file.deleteOnExit();
        }
    }
}
