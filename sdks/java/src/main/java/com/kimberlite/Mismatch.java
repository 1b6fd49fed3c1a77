package com.kimberlite;

/** A codec's failure whose message names only declarations, and can therefore be logged. */
final class Mismatch extends RuntimeException {
    /** The path segment of a map's entry, whose key is event data. */
    static final String ENTRY = "[*]";

    private static final long serialVersionUID = 1L;
    private static final int MAX_PATH_CHARS = 200;

    private final String path;
    private final String problem;

    Mismatch(String problem) {
        this("", problem);
    }

    private Mismatch(String path, String problem) {
        super(path.isEmpty() ? problem : path + ": " + problem, null, false, false);
        this.path = path;
        this.problem = problem;
    }

    /** Converts any failure, and drops a message that could contain event data. */
    static Mismatch of(Throwable failure) {
        return failure instanceof Mismatch mismatch
                ? mismatch
                : new Mismatch("invalid value (" + failure.getClass().getSimpleName() + ")");
    }

    static void require(boolean condition, String problem) {
        if (!condition) {
            throw new Mismatch(problem);
        }
    }

    /** Returns this failure as seen from the object or map that contains the field or entry. */
    Mismatch in(String segment) {
        String whole = segment + (path.isEmpty() || path.startsWith("[") ? "" : ".") + path;
        boolean tooLong = whole.length() > MAX_PATH_CHARS;
        return new Mismatch(tooLong ? whole.substring(0, MAX_PATH_CHARS) + "..." : whole, problem);
    }

    Mismatch in(int index) {
        return in("[" + index + "]");
    }

    boolean isDeeperThan(Mismatch other) {
        return path.length() > other.path.length();
    }
}
