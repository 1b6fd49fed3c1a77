//! The progress of an aggregate's command, which the page of each step carries.

/// The progress of an aggregate's command. For the first step, zero the struct and set size. To
/// continue from a saved state, also set the five fields from resume_offset on to those of that state.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct KmbAggregate {
    /// sizeof(KmbAggregate).
    pub size: u32,
    /// `KMB_AGGREGATE_*` flags. For the first step, only KMB_AGGREGATE_SKIP_REMOVED may be set.
    pub flags: u32,
    /// How often the command may decide; 0 for KMB_AGGREGATE_MAX_ATTEMPTS.
    pub max_attempts: u64,
    /// The number of appends that have conflicted.
    pub conflicts: u64,
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// The position up to which the state reflects removals.
    pub position: u64,
    /// The number of events that the state reflects.
    pub event_count: u64,
    /// The offset of the last of those events, or 0.
    pub last_offset: u64,
    /// The commit time of that event in nanoseconds since the Unix epoch, or 0.
    pub last_timestamp_ns: u64,
    /// The position of the command's events, even of a repeated one. Without any, that of its read.
    pub commit_position: u64,
}

/// Bindings pass the fields after `size` as numbers, in their order.
impl From<[u64; 9]> for KmbAggregate {
    fn from(numbers: [u64; 9]) -> KmbAggregate {
        // SAFETY: the struct has no padding, and all of its fields are integers.
        let fields: KmbAggregate = unsafe { std::mem::transmute(numbers) };
        KmbAggregate { size: size_of::<KmbAggregate>() as u32, flags: numbers[0] as u32, ..fields }
    }
}

impl From<KmbAggregate> for [u64; 9] {
    fn from(aggregate: KmbAggregate) -> [u64; 9] {
        // SAFETY: the struct has no padding, and all of its fields are integers.
        let mut numbers: [u64; 9] = unsafe { std::mem::transmute(aggregate) };
        numbers[0] = aggregate.flags.into();
        numbers
    }
}
