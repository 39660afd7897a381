use bolero::{Driver, ValueGenerator};

/// The size limit of a corpus file.
pub const FILE_MAX: usize = 1 << 20;

/// The inputs of a target: each file of its corpus, and random inputs up to a length. The default of bolero
/// is at most 64 bytes.
#[derive(Clone, Copy, Debug)]
pub struct Inputs {
    /// The length limit of random inputs.
    pub bytes_max: usize,
}

impl Inputs {
    /// The same random inputs in each run. Those of bolero have a seed from the operating system.
    pub fn seeded(self) -> impl Iterator<Item = Vec<u8>> {
        let mut rng = fastrand::Rng::with_seed(1);
        std::iter::repeat_with(move || {
            let mut input = vec![0; rng.usize(..=self.bytes_max)];
            rng.fill(&mut input);
            input
        })
    }
}

impl ValueGenerator for Inputs {
    type Output = Vec<u8>;

    fn generate<D: Driver>(&self, driver: &mut D) -> Option<Vec<u8>> {
        // A corpus file is always returned whole.
        let lengths = || (0, Some(self.bytes_max));
        driver.gen_from_bytes(lengths, |bytes| Some((bytes.len(), bytes.to_vec())))
    }
}
