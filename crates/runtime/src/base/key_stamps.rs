//! Keeps the keys that other systems get from repeating after the journal has gone back unnoticed.
//!
//! An older disk or a dump hands out offsets again, and with them the ids of sessions and of commands. So a key that
//! derives from one of those also gets a *stamp*: a hash with the time of the effect at that offset.
//!
//! Earlier releases made no stamps, and all attempts at a piece of work must have one key. So only what follows the
//! record [`MARK`] is stamped. A journal gets it with engine version 8, which those releases cannot read.

use std::sync::OnceLock;

use catga_vocabulary::{Fault, MessageId, Offset, SessionId, StreamName};
use parking_lot::Mutex;

use super::context::NodeContext;

/// The key of the empty record after which keys are stamped.
pub(crate) const MARK: &str = "catga.journal/stamped-keys";

/// What a node remembers, so that a key costs no read.
#[derive(Debug, Default)]
pub(crate) struct KeyStamps {
    marked_at: OnceLock<Offset>,
    /// The last result of [`NodeContext::origin_of`].
    last_origin: Mutex<Option<(SessionId, u64)>>,
}

impl NodeContext {
    /// True if the keys that derive from the applied `offset` are stamped.
    pub(crate) async fn is_stamped(&self, offset: Offset) -> Result<bool, Fault> {
        let marked_at = &self.key_stamps.marked_at;
        if marked_at.get().is_none()
            && let Some(mark) = self.journal.record(&StreamName::from_stored(MARK)).await?
        {
            marked_at.get_or_init(|| mark.offset);
        }
        Ok(marked_at.get().is_some_and(|marked_at| *marked_at < offset))
    }

    /// A number that tells the command `id` from a lost one with the same id.
    pub(crate) async fn origin_of(&self, id: MessageId) -> Result<u64, Fault> {
        let last = *self.key_stamps.last_origin.lock();
        if let Some((session, origin)) = last
            && session == id.session
        {
            return Ok(origin);
        }

        // The id of a session is the offset of the effect that has opened it.
        let opened_at = Offset(id.session.0);
        let mut origin = self.journal.incarnation();
        if self.is_stamped(opened_at).await? {
            origin ^= self.journal.stamp(opened_at)?.unwrap_or_default();
        }
        *self.key_stamps.last_origin.lock() = Some((id.session, origin));
        Ok(origin)
    }
}
