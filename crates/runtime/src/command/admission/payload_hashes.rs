use catga_core::{Fault, Format, Offset, Outcome, payload_hash};

use crate::command::commit::{AdmittedCommand, Committer};
use crate::command::faults::{ambiguous_payload, mismatch};

/// The first engine version that records the digest of a command.
const DIGESTS: u32 = 3;

/// Decodes the payload of a retry whose bytes are not the recorded ones.
pub(crate) type InspectPayload<'a> = &'a (dyn Fn() -> PayloadShape + Sync);

/// What only the type of a command tells about its payload.
pub(crate) struct PayloadShape {
    /// True if equal commands may have different payloads, since a map or set has no fixed order.
    pub(crate) has_unordered_data: bool,
    /// The [order](crate::command::payload_order::list_order) that this build records, and that of earlier ones.
    pub(crate) orders: [u64; 2],
}

/// The digest that an effect records. Peers send the plain one, so that a leader of any build can compare it.
pub(crate) const fn with_order(digest: u64, order: u64) -> u64 {
    if digest == 0 { 0 } else { digest ^ order }
}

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
    pub(crate) fn records_digests(&self) -> bool {
        self.person_cipher.is_none()
            && (self.peers.is_none() || self.journal.engine().active >= DIGESTS)
    }

    /// The offset at which the command is recorded with a payload that differs only in the order of its sets and maps.
    ///
    /// # Errors
    /// When another command is recorded under the id or key, or the record cannot be read.
    pub(crate) async fn same_command(
        &self,
        call: &AdmittedCommand<'_>,
        inspect: InspectPayload<'_>,
    ) -> Result<Offset, Fault> {
        let recorded = self.journal.recorded(call.id, call.key.as_ref()).await;
        match recorded.map_err(|fault| fault.with_outcome(Outcome::Unknown))? {
            // The command has no tuples and lists, or an earlier build has recorded it.
            Some((offset, digest)) if digest == call.hashes.digest => Ok(offset),
            // Recorded without a digest.
            Some((_, 0)) if inspect().has_unordered_data => {
                Err(ambiguous_payload(call.id, call.key.as_ref()))
            }
            Some((offset, digest))
                if inspect()
                    .orders
                    .map(|it| with_order(call.hashes.digest, it))
                    .contains(&digest) =>
            {
                Ok(offset)
            }
            _ => Err(mismatch(call.id, call.key.as_ref())),
        }
    }
}
