use catga_core::{Fault, Format, Offset, Outcome, payload_hash};

use super::faults::{ambiguous_payload, mismatch};
use super::{AdmittedCommand, Committer};

/// The first engine version that records the digest of a command.
const DIGESTS: u32 = 3;

/// Returns true if equal commands may have different payloads, since a map or set has no fixed order.
pub(crate) type HasUnorderedData<'a> = &'a (dyn Fn() -> bool + Sync);

/// Distinguishes a retry from another command under the same id or key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PayloadHashes {
    /// The hash of the payload's bytes.
    pub(crate) exact: u64,
    /// Equal for payloads that differ only in the order of their elements; never zero for a command.
    pub(crate) digest: u64,
}

impl PayloadHashes {
    pub(crate) fn of<F: Format>(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: F::digest(payload).max(1) }
    }

    /// The hashes of a payload of unknown format, which is retried byte for byte.
    pub(crate) fn of_bytes(payload: &[u8]) -> Self {
        Self { exact: payload_hash(payload), digest: 0 }
    }
}

impl Committer {
    /// True once all members can record digests, since all must record identical data.
    ///
    /// False if commands may have personal data: the history keeps digests forever, so a name could be brute-forced
    /// after the person was erased.
    pub(super) fn records_digests(&self) -> bool {
        self.person_cipher.is_none()
            && (self.peers.is_none() || self.journal.engine().active >= DIGESTS)
    }

    /// The offset at which the command is recorded with a payload that differs only in order.
    ///
    /// # Errors
    /// When another command is recorded under the id or key, or the record cannot be read.
    pub(crate) async fn same_command(
        &self,
        call: &AdmittedCommand<'_>,
        has_unordered_data: HasUnorderedData<'_>,
    ) -> Result<Offset, Fault> {
        let recorded = self.journal.recorded(call.id, call.key.as_ref()).await;
        match recorded.map_err(|fault| fault.with_outcome(Outcome::Unknown))? {
            Some((offset, digest)) if digest == call.hashes.digest => Ok(offset),
            // Recorded without a digest.
            Some((_, 0)) if has_unordered_data() => {
                Err(ambiguous_payload(call.id, call.key.as_ref()))
            }
            _ => Err(mismatch(call.id, call.key.as_ref())),
        }
    }
}
