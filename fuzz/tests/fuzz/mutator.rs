//! Derives inputs from seeds without coverage feedback. The same seed gives the same inputs.

pub struct Mutator<'a> {
    state: u64,
    seeds: &'a [Vec<u8>],
}

impl<'a> Mutator<'a> {
    pub fn new(seed: u64, seeds: &'a [Vec<u8>]) -> Mutator<'a> {
        Mutator { state: seed, seeds }
    }

    /// A seed with one to eight edits.
    pub fn input(&mut self) -> Vec<u8> {
        let mut input = self.seed().to_vec();
        for _ in 0..1 << self.below(4) {
            self.edit(&mut input);
        }
        input
    }

    fn edit(&mut self, input: &mut Vec<u8>) {
        // The first bytes select what a target does, so they get a larger share of the edits.
        let reach = if self.below(6) == 0 { input.len().min(3) } else { input.len() };
        let at = self.below(reach + 1);
        let (removed, inserted) = match self.below(10) {
            0 | 1 => (1, vec![self.below(256) as u8]),
            2 => (1, vec![input.get(at).unwrap_or(&0) ^ (1 << self.below(8))]),
            3 => (1, vec![self.below(8) as u8]),
            // Scripts use the highest values for invalid arguments and boundary numbers.
            4 => (1, vec![u8::MAX - self.below(16) as u8]),
            5 => (0, vec![0; 1 + self.below(32)]),
            6 => (1 << self.below(8), Vec::new()),
            7 => (0, (0..=self.below(8)).map(|_| self.below(256) as u8).collect()),
            8 => {
                let other = self.seed();
                let tail = &other[self.below(other.len() + 1)..];
                (0, tail[..self.below(tail.len() + 1)].to_vec())
            }
            _ => return input.extend(self.seed()),
        };
        input.splice(at..input.len().min(at + removed), inserted);
    }

    fn seed(&mut self) -> &'a [u8] {
        &self.seeds[self.below(self.seeds.len())]
    }

    /// SplitMix64, so that the inputs do not depend on a library's version.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }
}
