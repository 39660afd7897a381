//! Decides whether a shard admits a stream by the first part of its key, although `.streams` names the whole key.
//!
//! Suppose that an invoice has the key `(tenant, number)`, and that all messages have keys of one part. Those keys may
//! be tenants, or texts such as `acme/7`. The declaration does not say which, so two shards could have an invoice. Each
//! shard therefore keeps to the way in which its stored invoices have reached it:
//!
//! | the shard has an invoice that is here by | an invoice by its whole key | an invoice by its first part |
//! |------------------------------------------|-----------------------------|------------------------------|
//! | only its whole key                       | is admitted                 | `wrong-shard`                |
//! | only its first part                      | `wrong-shard`               | is admitted and reported     |
//! | neither                                  | is admitted                 | is admitted and reported     |
//!
//! A shard does not see the streams of the others. So it reports each use of a first part, also after a restart.

use std::ops::ControlFlow;
use std::sync::Weak;

use catga_core::{Fault, FaultCode};
use catga_journal::Journal;

use super::parts::{KeyOfStream, Kind, Part};
use super::rule::Rule;
use super::stored_streams::SAMPLE;
use super::{Sharded, Shards};

/// What places a stream on this shard, if its whole key and the first part of that key choose different shards.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PlacedBy {
    WholeKey,
    FirstPart,
}

impl Shards {
    /// True if `part` is declared by its whole key, and no message is known to have such a key.
    pub(super) fn may_mean_first_part(&self, part: Part<'_>) -> bool {
        part.kind == Kind::Stream
            && self.sharded(part) == Some(Sharded::ByKey)
            && self.all_keys_have_one_part()
    }

    /// The shard of the first part of `key`, if the declaration of `part` [may mean that](Self::may_mean_first_part).
    pub(super) fn owner_by_first_part(&self, part: Part<'_>, key: &str) -> Option<usize> {
        if !self.may_mean_first_part(part) {
            return None;
        }
        self.placement.number_of(&Sharded::ByFirstPart.shard_key(key)?)
    }
}

impl Rule {
    /// Admits the stream `key` of `part`, unless the stored streams of `part` have reached this shard the other way.
    pub(super) fn admit_as_stored(&self, part: Part<'_>, key: &str) -> Result<(), Fault> {
        let Some(placed_by) = self.placed_by(part, key) else { return Ok(()) };
        match (self.stored_placed_by(part)?, placed_by) {
            (Some(PlacedBy::WholeKey), PlacedBy::FirstPart) => {
                let whole_key = Sharded::ByKey.shard_key(key);
                let owner = whole_key.and_then(|key| self.shards.placement.number_of(&key));
                let remedy = "send a message with its whole key";
                Err(self.shards.placement.wrong_shard(&part.describe(), owner, remedy))
            }
            (Some(PlacedBy::FirstPart), PlacedBy::WholeKey) => {
                Err(Fault::new(FaultCode::WrongShard, warning(part)))
            }
            (_, PlacedBy::FirstPart) => self.object(part, &|| warning(part)),
            (_, PlacedBy::WholeKey) => Ok(()),
        }
    }

    /// Reports `part` if `journal` has its streams by their first parts.
    pub(super) fn report_first_parts(
        &self,
        journal: &dyn Journal,
        part: Part<'_>,
    ) -> Result<(), Fault> {
        // An error of this read is ignored, since damage in old history must not stop a start.
        if self.shards.may_mean_first_part(part)
            && self.find_placed_by(journal, part, SAMPLE) == Ok(Some(PlacedBy::FirstPart))
        {
            return self.object(part, &|| warning(part));
        }
        Ok(())
    }

    /// `None` if both the whole `key` and its first part choose this shard, or neither does.
    fn placed_by(&self, part: Part<'_>, key: &str) -> Option<PlacedBy> {
        if !key.contains('/') || !self.shards.may_mean_first_part(part) {
            return None;
        }
        let is_here = |sharded: Sharded| {
            self.shards
                .placement
                .number_of(&sharded.shard_key(key)?)
                .filter(|owner| *owner == self.number)
        };
        match (is_here(Sharded::ByKey), is_here(Sharded::ByFirstPart)) {
            (Some(_), None) => Some(PlacedBy::WholeKey),
            (None, Some(_)) => Some(PlacedBy::FirstPart),
            _ => None,
        }
    }

    /// What has placed the stored streams of `part` here. Only stored streams count, so a stray read decides nothing.
    fn stored_placed_by(&self, part: Part<'_>) -> Result<Option<PlacedBy>, Fault> {
        if let Some(known) = self.placed_categories.lock().get(part.name) {
            return Ok(Some(*known));
        }
        let journal = self.journal.get().and_then(Weak::upgrade);
        let journal =
            journal.ok_or_else(|| Fault::internal("the journal of the shard is closed"))?;
        let found = self.find_placed_by(&*journal, part, usize::MAX)?;
        if let Some(found) = found {
            self.placed_categories.lock().insert(part.name.to_owned(), found);
        }
        Ok(found)
    }

    /// Looks at up to `limit` streams of `part`. If two concurrent first commands have stored both kinds, the whole key
    /// counts, as it is declared.
    fn find_placed_by(
        &self,
        journal: &dyn Journal,
        part: Part<'_>,
        limit: usize,
    ) -> Result<Option<PlacedBy>, Fault> {
        let mut found = None;
        let mut seen = 0;
        journal.visit_streams(&format!("{}/", part.name), &mut |name| {
            seen += 1;
            let stream = KeyOfStream::new(name);
            found = stream.and_then(|stream| self.placed_by(part, &stream.key)).or(found);
            let is_settled =
                found == Some(PlacedBy::WholeKey) || (found.is_some() && seen >= SAMPLE);
            if is_settled || seen == limit {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}

/// It names no declaration. Another shard may have these streams by their whole keys, which `ByFirstPart` would move.
fn warning(part: Part<'_>) -> String {
    format!(
        "the streams of `{}` are declared by their whole key, but messages reach them here by its first part. If \
         another message has the whole key, one stream can exist on two shards. Before you change a key or a \
         declaration, read docs/guide/shards.md#keys-of-several-parts",
        part.name
    )
}
