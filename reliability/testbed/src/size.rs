//! Selects the size of an expensive test.

/// Returns `long` if `KIMBERLITE_LONG=1` is set, and `default` otherwise.
pub fn test_size<T>(default: T, long: T) -> T {
    if std::env::var_os("KIMBERLITE_LONG").is_some_and(|value| value == "1") {
        long
    } else {
        default
    }
}
