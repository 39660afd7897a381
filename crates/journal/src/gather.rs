//! Collects into vectors off the hot path. `collect` compiles about ten functions for each type of iterator.

pub(crate) trait Gather: Iterator + Sized {
    /// Like `collect`, without reserving capacity.
    fn gather(self) -> Vec<Self::Item> {
        let mut all = Vec::new();
        for item in self {
            all.push(item);
        }
        all
    }

    /// Gathers the values, or returns the first error.
    fn try_gather<T, E>(self) -> Result<Vec<T>, E>
    where
        Self: Iterator<Item = Result<T, E>>,
    {
        let mut all = Vec::new();
        for item in self {
            all.push(item?);
        }
        Ok(all)
    }
}

impl<I: Iterator> Gather for I {}
