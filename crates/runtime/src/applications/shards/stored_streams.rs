//! Checks at the start of a node that the streams in its journal still belong to its shard.
//!
//! No data moves between shards. If a release gave the tenant `globex` to another shard, that tenant's account would
//! begin again there, with no cents.
//!
//! | when                           | what is checked                      |
//! |--------------------------------|--------------------------------------|
//! | each start                     | the first events of the journal      |
//! | the list of shards has changed | all names of streams                 |
//! | any other start                | some names of each declared category |

use std::ops::ControlFlow;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, FaultCode, Offset};

use super::identity::TO_MOVE;
use super::parts::KeyOfStream;
use super::{OwnShard, Sharded};

/// How many events, and how many names of each category, a start with an unchanged list checks. That is enough to
/// notice a changed function or declaration that reassigns many keys.
const SAMPLE: usize = 1000;

/// `has_list_changed` is true if the journal has not yet recorded the present list of shards.
pub(super) async fn check(
    shard: &OwnShard,
    journal: &dyn Journal,
    has_list_changed: bool,
) -> Result<(), Fault> {
    let rule = &shard.rule;
    let refusal = |stream: &str| {
        let why = format!(
            "this journal has the stream `{stream}`, whose key is not one of {}; no data moves, so each stored key \
             must keep its shard. If only the declaration is new, and the same messages as before reach the stream \
             here, declare `Sharded::ByFirstPart` if they have the first part of its key, or else \
             `Sharded::PerShard`; {TO_MOVE}",
            shard.identity()
        );
        Fault::new(FaultCode::WrongState, why)
    };

    // An error of this read is ignored, since damage in old history must not stop a start.
    if let Ok(page) = journal.page(Offset::ZERO, &Filter::All, SAMPLE).await {
        let mut streams = page.events.iter().map(|event| event.meta.stream.as_str());
        if let Some(stream) = streams.find(|stream| rule.check_stored(stream).is_err()) {
            return Err(refusal(stream));
        }
    }
    if rule.is_alone() {
        return Ok(());
    }

    let placed = shard.shards.parts.iter().filter(|declared| declared.sharded != Sharded::PerShard);
    for declared in placed {
        let Some(prefix) = declared.prefix_of_streams() else { continue };
        let foreign = if has_list_changed {
            find_foreign(shard, journal, &prefix, usize::MAX)?
        } else {
            find_foreign(shard, journal, &prefix, SAMPLE).unwrap_or_default()
        };
        if let Some(stream) = foreign {
            return Err(refusal(&stream));
        }
    }
    Ok(())
}

/// Returns a stream of the program that the `Shards` neither place nor declare as one for each shard.
pub(super) fn find_undeclared(
    shard: &OwnShard,
    journal: &dyn Journal,
) -> Result<Option<String>, Fault> {
    let mut undeclared = None;
    journal.visit_streams("", &mut |name| {
        let stream = KeyOfStream::new(name);
        if stream.is_none_or(|stream| shard.shards.sharded(stream.part()).is_some()) {
            return ControlFlow::Continue(());
        }
        undeclared = Some(name.to_owned());
        ControlFlow::Break(())
    })?;
    Ok(undeclared)
}

/// Looks at up to `limit` streams whose names begin with `prefix`, and returns one that belongs to another shard.
fn find_foreign(
    shard: &OwnShard,
    journal: &dyn Journal,
    prefix: &str,
    limit: usize,
) -> Result<Option<String>, Fault> {
    let mut foreign = None;
    let mut seen = 0;
    journal.visit_streams(prefix, &mut |stream| {
        seen += 1;
        if shard.rule.check_stored(stream).is_err() {
            foreign = Some(stream.to_owned());
        }
        if foreign.is_some() || seen == limit {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    Ok(foreign)
}
