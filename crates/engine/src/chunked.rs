use std::collections::VecDeque;
use std::sync::Arc;

/// The number of elements per chunk. Changing a shared chunk copies it, which takes some microseconds.
const CHUNK: usize = 1024;

/// A queue with cheap copies, which share all unchanged chunks. Copies must be cheap, since a checkpoint blocks the
/// applier while it takes one.
#[derive(Clone, Debug)]
pub(crate) struct ChunkedQueue<T> {
    /// No chunk is empty, not counting the removed elements of the first.
    chunks: VecDeque<Arc<Vec<T>>>,
    /// The number of removed elements at the start of the first chunk.
    removed: usize,
    len: usize,
}

/// The index of an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkIndex {
    chunk: usize,
    at: usize,
}

impl<T> Default for ChunkedQueue<T> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), removed: 0, len: 0 }
    }
}

impl<T: Clone> ChunkedQueue<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.chunks.front()?.get(self.removed)
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.chunks.back()?.last()
    }

    pub(crate) fn push_back(&mut self, element: T) {
        match self.chunks.back_mut() {
            Some(last) if last.len() < CHUNK => Arc::make_mut(last).push(element),
            // Without reserved capacity, since most queues stay short.
            _ => self.chunks.push_back(Arc::new(vec![element])),
        }
        self.len += 1;
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let first = self.chunks.front()?;
        let element = first.get(self.removed)?.clone();
        self.removed += 1;
        self.len -= 1;
        if self.removed == first.len() {
            self.chunks.pop_front();
            self.removed = 0;
        }
        Some(element)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).skip(self.removed)
    }

    /// Counts the leading elements for which `holds` is true. The queue must be partitioned by `holds`.
    pub(crate) fn count_while(&self, holds: impl Fn(&T) -> bool) -> usize {
        let chunk = self.chunks.partition_point(|chunk| chunk.last().is_some_and(&holds));
        let whole: usize = self.chunks.iter().take(chunk).map(|chunk| chunk.len()).sum();
        let part = self.chunks.get(chunk).map_or(0, |elements| {
            // Removed elements may be out of order with later insertions.
            let removed = if chunk == 0 { self.removed } else { 0 };
            elements[removed..].partition_point(holds)
        });
        whole.saturating_sub(self.removed) + part
    }

    pub(crate) fn at(&self, index: ChunkIndex) -> Option<&T> {
        self.chunks.get(index.chunk)?.get(index.at)
    }

    /// Finds the element with this key, or where to insert it. The queue must be sorted by key.
    pub(crate) fn search<K: Ord>(
        &self,
        key: &K,
        of: impl Fn(&T) -> K,
    ) -> Result<ChunkIndex, ChunkIndex> {
        let ends_below = |chunk: &Arc<Vec<T>>| chunk.last().is_some_and(|last| of(last) < *key);
        let chunk = self.chunks.partition_point(ends_below);
        let Some(elements) = self.chunks.get(chunk) else {
            return Err(ChunkIndex { chunk, at: 0 });
        };
        let removed = if chunk == 0 { self.removed } else { 0 };
        match elements[removed..].binary_search_by_key(key, of) {
            Ok(at) => Ok(ChunkIndex { chunk, at: removed + at }),
            Err(at) => Err(ChunkIndex { chunk, at: removed + at }),
        }
    }

    /// Inserts an element at the index that [`search`](Self::search) returned.
    pub(crate) fn insert(&mut self, index: ChunkIndex, element: T) {
        let ChunkIndex { chunk, at } = index;
        let Some(elements) = self.chunks.get_mut(chunk) else {
            return self.push_back(element);
        };
        let elements = Arc::make_mut(elements);
        elements.insert(at, element);
        self.len += 1;
        if elements.len() >= 2 * CHUNK {
            let rest = elements.split_off(CHUNK);
            self.chunks.insert(chunk + 1, Arc::new(rest));
            // The removed elements may reach into the second half.
            if chunk == 0 && self.removed >= CHUNK {
                self.chunks.pop_front();
                self.removed -= CHUNK;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs random operations on the queue and on a `VecDeque`.
    fn run(seed: u64, steps: u64) {
        let mut random = seed;
        let mut next = |below: u64| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        let mut queue = ChunkedQueue::default();
        let mut model = VecDeque::new();
        let mut copies = Vec::new();
        let mut newest = 0;
        for step in 0..steps {
            match next(20) {
                0..=11 => {
                    newest += 2 + 2 * next(3);
                    queue.push_back(newest);
                    model.push_back(newest);
                }
                12..=15 => {
                    let key = newest.saturating_sub(next(5000)) | 1;
                    let found = queue.search(&key, |it| *it);
                    match model.binary_search(&key) {
                        Ok(_) => assert_eq!(found.map(|it| queue.at(it).copied()), Ok(Some(key))),
                        Err(at) => {
                            queue.insert(found.expect_err("it is new"), key);
                            model.insert(at, key);
                        }
                    }
                }
                16..=18 => assert_eq!(queue.pop_front(), model.pop_front()),
                _ if step % 50 == 0 => copies.push((queue.clone(), model.clone())),
                _ => {
                    let key = newest.saturating_sub(next(3000));
                    let found = queue.search(&key, |it| *it).ok().and_then(|it| queue.at(it));
                    assert_eq!(found.is_some(), model.binary_search(&key).is_ok());
                    let below = model.partition_point(|it| *it < key);
                    assert_eq!(queue.count_while(|it| *it < key), below);
                }
            }
            assert_eq!(queue.len(), model.len());
            assert_eq!((queue.front(), queue.back()), (model.front(), model.back()));
        }
        copies.push((queue, model));
        for (copy, model) in copies {
            assert!(copy.iter().eq(&model), "copies are independent");
        }
    }

    #[test]
    fn a_queue_behaves_like_a_vec_deque_and_copies_are_independent() {
        for seed in 0..5 {
            run(seed, 40_000);
        }
    }

    #[test]
    fn an_emptied_chunk_is_dropped_when_it_is_split() {
        let mut queue = ChunkedQueue::default();
        (0..CHUNK as u64).for_each(|it| queue.push_back(it * 10_000));
        (0..CHUNK - 1).for_each(|_| _ = queue.pop_front());
        for key in 1..=CHUNK as u64 {
            let key = (CHUNK as u64 - 2) * 10_000 + key;
            let index = queue.search(&key, |it| *it).expect_err("it is new");
            queue.insert(index, key);
        }
        assert_eq!(queue.front(), Some(&((CHUNK as u64 - 2) * 10_000 + 1)));
        assert_eq!(queue.len(), CHUNK + 1);
        assert_eq!(queue.iter().count(), queue.len());
    }

    #[test]
    fn a_queue_of_constant_length_survives_insertions_before_its_last_element() {
        let mut queue = ChunkedQueue::default();
        let mut model = VecDeque::from([u64::MAX]);
        queue.push_back(u64::MAX);
        for key in 0..5 * CHUNK as u64 {
            queue.insert(queue.search(&key, |it| *it).expect_err("it is new"), key);
            model.insert(model.len() - 1, key);
            if model.len() > 10 {
                assert_eq!(queue.pop_front(), model.pop_front(), "after {key}");
            }
            assert!(queue.iter().eq(&model), "after {key}");
        }
    }
}
