use std::collections::VecDeque;

use bytes::Bytes;

/// The bytes of an outgoing message, in chunks that are sent without copying.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    chunks: VecDeque<Bytes>,
    remaining: usize,
}

impl Chunks {
    pub(crate) fn remaining(&self) -> usize {
        self.remaining
    }

    /// Moves up to `max` bytes to `taken`.
    pub(crate) fn take(&mut self, max: usize, taken: &mut Vec<Bytes>) {
        let mut room = max;
        while room > 0
            && let Some(first) = self.chunks.front_mut()
        {
            if first.len() > room {
                taken.push(first.split_to(room));
                self.remaining -= room;
                return;
            }
            room -= first.len();
            self.remaining -= first.len();
            taken.extend(self.chunks.pop_front());
        }
    }
}

impl From<Vec<Bytes>> for Chunks {
    fn from(mut chunks: Vec<Bytes>) -> Self {
        chunks.retain(|chunk| !chunk.is_empty());
        let remaining = chunks.iter().map(Bytes::len).sum();
        Self { chunks: chunks.into(), remaining }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn take_splits_and_joins_chunks_at_the_limit() {
        let parts = ["ab", "", "cdefg", "h"].map(|text| Bytes::from_static(text.as_bytes()));
        let mut chunks = Chunks::from(parts.to_vec());
        let mut cuts = Vec::new();
        while chunks.remaining() > 0 {
            let mut taken = Vec::new();
            chunks.take(3, &mut taken);
            cuts.push(taken.concat());
        }
        assert_eq!(cuts, [b"abc".to_vec(), b"def".to_vec(), b"gh".to_vec()]);
    }
}
