//! Counts the failed requests of one route by their cause, and keeps the last request of each cause as an example.
//!
//! Errors have one cause if their texts differ only in numbers, ids and quoted parts. Each node counts the 16 latest
//! causes of a route since its start.

use catga_runtime::Performance;
use catga_vocabulary::payload_hash;

use crate::FailedRequest;

/// The most causes of a route. A further one replaces the cause that has not occurred for the longest time.
const CAUSES_MAX: usize = 16;

/// An example is kept at least this long. Its text may need encrypting, and a flood must not add to an overload.
const EXAMPLE_KEPT_MS: u64 = 1000;

/// The causes for which a route has failed since the start of the node.
#[derive(Default)]
pub(crate) struct Causes(pub(crate) Vec<Cause>);

/// The failures with one code, whose texts differ only in numbers, ids and quoted parts.
pub(crate) struct Cause {
    /// Stands for what the texts have in common. That part may contain personal data, so it is not kept.
    hash: u64,
    pub(crate) count: u64,
    /// A failure of the last second in which the cause occurred. On a node with root keys, its text is encrypted.
    pub(crate) example: FailedRequest,
}

impl Causes {
    /// Stands for the cause of `failed`. It reads the whole text, so call it before taking a shared lock.
    pub(crate) fn hash_of(failed: &FailedRequest) -> u64 {
        let text = failed.text.as_deref().unwrap_or_default();
        payload_hash(Performance::cause_of(text).as_bytes())
    }

    /// Counts `failed`, whose cause has this [`hash`](Self::hash_of). `keep_text` converts its text to the form that may
    /// be kept.
    pub(super) fn count(
        &mut self,
        failed: &FailedRequest,
        hash: u64,
        keep_text: &dyn Fn(&str) -> String,
    ) {
        let text = failed.text.as_deref();
        let example =
            || FailedRequest { code: failed.code.clone(), text: text.map(keep_text), ..*failed };
        let is_old = |cause: &Cause| failed.at_ms.abs_diff(cause.example.at_ms) >= EXAMPLE_KEPT_MS;

        let is_same = |cause: &&mut Cause| cause.hash == hash && cause.example.code == failed.code;
        if let Some(cause) = self.0.iter_mut().find(is_same) {
            cause.count += 1;
            if is_old(cause) {
                cause.example = example();
            }
        } else if self.0.len() < CAUSES_MAX {
            self.0.push(Cause { hash, count: 1, example: example() });
        } else if let Some(oldest) = self.0.iter_mut().min_by_key(|cause| cause.example.at_ms)
            && is_old(oldest)
        {
            *oldest = Cause { hash, count: 1, example: example() };
        }
    }
}
