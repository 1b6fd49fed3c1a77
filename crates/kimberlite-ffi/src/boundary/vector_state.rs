//! Resets the vector registers that a caller has left in a state which slows down the library.

/// Marks the upper halves of the AVX registers as unused.
///
/// .NET 8 copies structs with AVX instructions, and then calls native code without `vzeroupper`.
/// Until that instruction runs, Intel processors execute SSE instructions more slowly, including
/// those that compute SHA-256 in an embedded database.
pub(crate) fn reset_vector_state() {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx") {
        // SAFETY: the processor has AVX.
        unsafe { std::arch::x86_64::_mm256_zeroupper() };
    }
}
