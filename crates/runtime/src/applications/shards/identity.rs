//! Ensures at the start of a node that its journal stays the same shard of the same list of shards.
//!
//! No data ever moves between shards. If a journal started as another shard, or with another number of hashed shards,
//! nodes would look for stored keys in the wrong journals. So each shard records its identity in its journal, and each
//! start compares that record with the program:
//!
//! | the journal has         | the program is             | result                                                |
//! |-------------------------|----------------------------|-------------------------------------------------------|
//! | no identity             | no shard                   | the node starts                                       |
//! | no identity             | shard 0                    | the identity is recorded, unless other shards object  |
//! | no identity             | another shard              | the identity is recorded, once shard 0 confirms it    |
//! | an identity             | the same shard             | the node starts                                       |
//! | that of a placed shard  | the same, in a longer list | the new identity is recorded                          |
//! | an identity             | anything else              | the start fails                                       |
//!
//! A journal without an identity may be an empty directory that has replaced the real journal by mistake. The other
//! shards remember the journal that they have called, and *object* to such a replacement.

use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset, StreamName};
use catga_host::{BoxFuture, Environment, timeout};
use catga_journal::{Filter, Journal, Survives};
use futures_util::future::join_all;

use super::OwnShard;
use crate::base::placement::ShardIdentity;
use crate::calls::Calls;
use crate::calls::description::Description;
use crate::calls::origin;
use crate::command::commit::Writes;
use crate::command::handled;
use crate::command::stored::{encode, read};
use crate::scheduler::conflicts::Conflicts;

const LOG_TARGET: &str = "catga_runtime::node::shards::identity";

/// How long the first start of a shard waits for an answer of shard 0.
const FIRST_SHARD_WAIT: Duration = Duration::from_mins(1);

/// The pause between two requests to shard 0 during that wait.
const PAUSE: Duration = Duration::from_millis(100);

/// How many of the other shards can object to the journal of a shard. They are the first ones in the list.
pub(crate) const NEXT_ASKED: usize = 3;

/// How long the first start of shard 0 waits for their objections.
const OBJECTION_WAIT: Duration = Duration::from_secs(1);

/// The environment variable by which an operator lets the named shard begin again without its data.
const EMPTY_SHARD: &str = "CATGA_EMPTY_SHARD";

/// How many of the journal's first events a start checks for streams of other shards. This sample is enough to notice a
/// placement function that gives many keys to other shards.
const EVENTS_CHECKED: usize = 1000;

/// The steps that a shard adds to the start of a node. They are behind a trait, so that a program without shards does
/// not link their code.
pub(crate) trait ShardStart: Send + Sync {
    /// Fails if `journal` belongs to another shard, or has keys of other shards. It runs before any work of the node.
    fn check<'a>(&'a self, journal: &'a dyn Journal) -> BoxFuture<'a, Result<(), Fault>>;

    /// Records the identity of this shard in the journal. It runs before the node makes or serves calls.
    fn record<'a>(&'a self, calls: &'a Calls) -> BoxFuture<'a, Result<(), Fault>>;
}

/// The key of the record that holds the identity.
fn key() -> StreamName {
    StreamName::from_stored("catga.agenda/shard")
}

/// Fails unless `journal` fits this node. `shard` is none if the node belongs to no shard, and then the journal must
/// not be that of a shard either.
pub(crate) async fn check(
    journal: &dyn Journal,
    shard: Option<&dyn ShardStart>,
) -> Result<(), Fault> {
    match shard {
        Some(shard) => shard.check(journal).await,
        // A journal without `time_ms` comes from a backend that has no scheduler, and so cannot have this record.
        None if journal.time_ms().is_some() && journal.record(&key()).await?.is_some() => {
            Err(refused("this journal is a shard, and has only some keys; start it as that shard"))
        }
        None => Ok(()),
    }
}

impl ShardStart for OwnShard {
    fn check<'a>(&'a self, journal: &'a dyn Journal) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if recorded_identity(self, journal).await?.is_none() {
                check_no_unsharded_data(self, journal).await?;
            }

            // An error of this read is ignored, since damage in old history must not stop a start.
            let page = journal.page(Offset::ZERO, &Filter::All, EVENTS_CHECKED).await;
            let Ok(page) = page else { return Ok(()) };
            let mut streams = page.events.iter().map(|event| &event.meta.stream);
            match streams.find(|stream| self.check_stream(stream).is_err()) {
                Some(stream) => Err(refused(&format!(
                    "this journal has the stream `{stream}`, whose key is not one of {}; no data moves, so each \
                     stored key must keep its shard",
                    self.identity()
                ))),
                None => Ok(()),
            }
        })
    }

    fn record<'a>(&'a self, calls: &'a Calls) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let own = self.identity();
            let mut conflicts = Conflicts::default();
            loop {
                let former = recorded_identity(self, calls.journal()).await?;
                match &former {
                    Some((_, former)) if *former == own => return Ok(()),
                    // The list of shards has grown, which `recorded_identity` has allowed.
                    Some(_) => {}
                    None if self.number > 0 => confirm_with_first_shard(self, calls).await?,
                    None => ask_for_objections(self, calls).await?,
                }

                let mut writes = Writes::default();
                writes.require(key(), former.map(|(offset, _)| offset));
                writes.put(key(), encode(&own));
                if !conflicts.must_repeat(calls.commands.request_writes(writes).await)? {
                    return Ok(());
                }
                // Another node of this shard has written the record first. Catch up, and compare again.
                calls.node.current_journal().await?;
            }
        })
    }
}

/// Reads the identity in `journal`, with the offset of its record. Fails if that journal must not go on as `shard`.
async fn recorded_identity(
    shard: &OwnShard,
    journal: &dyn Journal,
) -> Result<Option<(Offset, ShardIdentity)>, Fault> {
    let own = shard.identity();
    match read::<ShardIdentity>(journal, &key()).await? {
        Some((_, former)) if !former.may_become(&own) => Err(refused(&format!(
            "this journal is {former}, and cannot start as {own}: no data moves, so its keys would be looked for \
             in other journals"
        ))),
        found => Ok(found),
    }
}

/// Fails if `journal` has run keyed commands before the program had shards, and the shards are hashed. The hash would
/// give most of the stored keys to other shards.
async fn check_no_unsharded_data(shard: &OwnShard, journal: &dyn Journal) -> Result<(), Fault> {
    // A placement function can leave the stored keys here, and so does the hash if there is only one shard.
    if shard.shards.placement.function.is_some() || shard.others().next().is_none() {
        return Ok(());
    }
    for message in shard.shards.keyed() {
        if journal.record(&handled::key(message.name)).await?.is_some() {
            return Err(refused(&format!(
                "this journal has run `{}` without shards, and no data moves; use `Shards::placed` with a function \
                 that leaves its keys here",
                message.name
            )));
        }
    }
    Ok(())
}

/// Fails unless shard 0 has the same list of shards as this new `shard`, and does not object to its journal.
///
/// An empty journal cannot know that the list was shorter before. Without this check, the new shard would take keys
/// whose data is in other journals.
async fn confirm_with_first_shard(shard: &OwnShard, calls: &Calls) -> Result<(), Fault> {
    let host = &calls.node.host;
    let first = &shard.shards.applications()[0];
    let link = calls.links.get(first).map_err(Fault::internal)?;
    let until = host.now() + FIRST_SHARD_WAIT;
    tracing::info!(target: LOG_TARGET, "a new shard waits until `{first}` has confirmed the list of shards");

    let why = loop {
        match link.describe(calls).await {
            Ok(description) => match description.shard_mismatch(link) {
                None => return check_not_lost(calls, &description).await,
                Some(why) => break why,
            },
            // The time is over, or no retry can help.
            Err(fault) if host.now() >= until || fault.is_permanent() => break fault.to_string(),
            // Shard 0 may still be starting.
            Err(_) => host.sleep(PAUSE).await,
        }
    };
    Err(refused(&format!(
        "a new shard starts only if `{first}` has the same list of shards: {why}"
    )))
}

/// Runs at the first start of shard 0, and fails if another shard objects to its journal.
///
/// In a new installation, shard 0 starts before all others. So it goes on if they do not answer.
async fn ask_for_objections(shard: &OwnShard, calls: &Calls) -> Result<(), Fault> {
    // A journal in memory is new at each start, so no shard can object to it.
    if calls.journal().guarantees().survives == Survives::Nothing {
        return Ok(());
    }

    let links = shard.others().take(NEXT_ASKED).filter_map(|other| calls.links.get(other).ok());
    let asked = links.map(|link| timeout(&*calls.node.host, OBJECTION_WAIT, link.describe(calls)));
    for answer in join_all(asked.collect::<Vec<_>>()).await {
        if let Ok(Ok(description)) = answer {
            check_not_lost(calls, &description).await?;
        }
    }
    Ok(())
}

/// Fails if this shard has lost its journal, according to the description of an `other` shard.
///
/// The other shard remembers an incarnation of this shard. If this journal neither has that incarnation nor was
/// restored from it, every key of this shard would begin again without its data.
pub(crate) async fn check_not_lost(calls: &Calls, other: &Description) -> Result<(), Fault> {
    let Some((own, known)) = &other.journal_of_caller else { return Ok(()) };
    // An operator has accepted the loss.
    if Environment::of_process().text(EMPTY_SHARD).is_ok_and(|name| name.as_ref() == Some(own)) {
        return Ok(());
    }
    origin::check_descends(calls.journal(), *known).await.map_err(|_| {
        refused(&format!(
            "`{own}` has had another journal; give it that one, or restore its backup; only if its data is lost for \
             good, start it with {EMPTY_SHARD}={own}, and run `imports resume {own}` on the other shards"
        ))
    })
}

fn refused(why: &str) -> Fault {
    Fault::new(FaultCode::WrongState, why.to_owned())
}
