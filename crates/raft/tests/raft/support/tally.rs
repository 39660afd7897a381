use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catga_journal::conformance::Recorder;
use catga_journal::{AppendError, Delivered, LogIndex};

/// The answers to all appends, and what nodes had delivered before they crashed.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) acked: Vec<(LogIndex, Bytes)>,
    pub(crate) rejected: Vec<Bytes>,
    pub(crate) in_doubt: Vec<Bytes>,
    crashed: Vec<(usize, Vec<Delivered>)>,
}

impl Tally {
    pub(crate) fn note(&mut self, entry: Bytes, answer: Result<LogIndex, AppendError>) {
        match answer {
            Ok(index) => self.acked.push((index, entry)),
            Err(AppendError::Refused(_)) => self.rejected.push(entry),
            Err(_) => self.in_doubt.push(entry),
        }
    }

    /// Saves what `node` has delivered so far, before it crashes.
    pub(crate) fn keep(&mut self, node: usize, recorder: &Recorder) {
        self.crashed.push((node, recorder.delivered(node)));
    }

    /// The greatest index that was acknowledged.
    pub(crate) fn last_acked(&self) -> Option<LogIndex> {
        self.acked.iter().map(|(index, _)| *index).max()
    }

    /// True if all nodes have delivered the acknowledged entries.
    pub(crate) fn arrived(&self, nodes: usize, recorder: &Recorder) -> bool {
        let last = self.last_acked();
        // Delivery is in order, so the last one implies all others.
        (0..nodes).all(|node| recorder.applied(node) >= last)
    }

    /// Checks the contract of the log, once all acknowledged entries [have arrived](Self::arrived).
    pub(crate) fn check(&self, nodes: usize, recorder: &Recorder) {
        assert!(self.arrived(nodes, recorder), "something is missing");
        let now: Vec<_> = (0..nodes).map(|node| recorder.delivered(node)).collect();
        let longest = now.iter().max_by_key(|delivered| delivered.len());
        let longest = longest.expect("there is a node");
        // 1: there is one order, and indexes increase.
        let rising = longest.windows(2).all(|two| two[0].index < two[1].index);
        assert!(rising, "indexes fall: {longest:?}");
        let ended = self.crashed.iter().map(|(node, kept)| (*node, kept));
        for (node, delivered) in ended.chain(now.iter().enumerate()) {
            let same = longest.get(..delivered.len()) == Some(&delivered[..]);
            assert!(same, "node {node} delivered {delivered:?}, another {longest:?}");
        }
        // 1 and 2: each delivered entry was appended, and is delivered once.
        let rejected: BTreeSet<_> = self.rejected.iter().collect();
        let known = self.acked.iter().map(|(_, entry)| entry);
        let known: BTreeSet<_> = known.chain(&self.in_doubt).collect();
        let mut places = BTreeMap::new();
        for delivered in longest {
            let entry = &delivered.entry;
            // 4: rejected entries are never delivered.
            assert!(!rejected.contains(entry), "{delivered:?} was rejected");
            assert!(known.contains(entry), "{delivered:?} was never appended");
            let before = places.insert(entry, delivered.index);
            assert!(before.is_none(), "{delivered:?} came before, at {before:?}");
        }
        // 3: acknowledged entries are delivered at the index that the caller got.
        for (index, entry) in &self.acked {
            assert_eq!(places.get(entry), Some(index), "{entry:?} was acknowledged");
        }
    }
}
