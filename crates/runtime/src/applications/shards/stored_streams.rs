//! Checks at the start of a node that the streams in its journal still belong to its shard.
//!
//! No data moves between shards. If a release gave the tenant `globex` to another shard, that tenant's account would
//! begin again there, with no cents.
//!
//! | when                            | what is checked                      |
//! |---------------------------------|--------------------------------------|
//! | each start                      | the first events of the journal      |
//! | the placement may have changed  | all names of streams                 |
//! | any other start                 | some names of each declared category |
//!
//! A restart must not read millions of names. So a start that has checked them all records a [`fingerprint`] of its
//! placement, and later starts compare theirs with it.

use std::ops::ControlFlow;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::{Filter, Journal, Survives};
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};
use xxhash_rust::xxh3::xxh3_128;

use super::identity::TO_MOVE;
use super::parts::KeyOfStream;
use super::{OwnShard, Sharded};
use crate::command::commit::Writes;

/// How many events, and how many names of each category, a start with an unchanged fingerprint checks. That
/// notices a placement function that reassigns many keys because a setting has changed.
const SAMPLE: usize = 1000;

/// The key of the record with the [`fingerprint`] for which all names were last checked. Its value is only compared.
const CHECKED: &str = "catga.agenda/checked-placement";

/// `has_list_changed` is true if the journal has not yet recorded the present list of shards.
pub(super) async fn check(
    shard: &OwnShard,
    host: &dyn Host,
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

    let mut fingerprint = fingerprint(shard, host, journal);
    let recorded = journal.record(&StreamName::from_stored(CHECKED)).await?;
    let is_checked =
        !has_list_changed && recorded.is_some_and(|record| Some(record.value) == fingerprint);
    let limit = if is_checked { SAMPLE } else { usize::MAX };

    let placed = shard.shards.parts.iter().filter(|declared| declared.sharded != Sharded::PerShard);
    for declared in placed {
        let Some(prefix) = declared.prefix_of_streams() else { continue };
        match find_foreign(shard, journal, &prefix, limit) {
            Ok(None) => {}
            Ok(Some(stream)) => return Err(refusal(&stream)),
            Err(fault) if has_list_changed => return Err(fault),
            // Damage must not stop a restart. The next start checks again.
            Err(_) => fingerprint = None,
        }
    }
    if !is_checked && let Some(fingerprint) = fingerprint {
        shard.newly_checked.get_or_init(|| fingerprint);
    }
    Ok(())
}

/// A hash of all that places the streams of `shard`. A placement function cannot be compared, so its executable stands
/// for it. `None` if each start must check all names.
fn fingerprint(shard: &OwnShard, host: &dyn Host, journal: &dyn Journal) -> Option<Bytes> {
    if journal.guarantees().survives == Survives::Nothing {
        return None;
    }
    // Hashing blocks the start, as reading the names does.
    let has_function = shard.shards.placement.function.is_some();
    let executable = if has_function { host.executable_hash()? } else { 0 };
    let parts = shard.shards.parts.iter();
    let declared: Vec<_> =
        parts.filter_map(|part| Some((part.prefix_of_streams()?, part.sharded))).collect();
    let text = format!("{} {executable} {declared:?}", shard.identity());
    Some(Bytes::copy_from_slice(&xxh3_128(text.as_bytes()).to_be_bytes()))
}

/// The writes that spare later starts the check of all names. `None` unless this start has made that check.
pub(super) fn record_of_check(shard: &OwnShard) -> Option<Writes> {
    let fingerprint = shard.newly_checked.get()?;
    let mut writes = Writes::default();
    writes.put(StreamName::from_stored(CHECKED), fingerprint.clone());
    Some(writes)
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
