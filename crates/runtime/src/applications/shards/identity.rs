//! Checks at the start of a node that its journal is used for the same shard as before, in the same list of shards.
//!
//! No data ever moves between shards. If a journal started as another shard, or with another number of hashed shards,
//! nodes would look for stored keys in the wrong journals. So each shard records its *identity* (its number and the
//! list of shards) in its journal, and each start compares that record with the program:
//!
//! | the journal has         | the program is             | result                                                |
//! |-------------------------|----------------------------|-------------------------------------------------------|
//! | no identity             | no shard                   | the node starts                                       |
//! | no identity             | shard 0                    | the identity is recorded, unless other shards object  |
//! | no identity             | another shard              | the identity is recorded, once shard 0 confirms it    |
//! | an identity             | the same shard             | the node starts                                       |
//! | that of a placed shard  | the same, in a longer list | the new identity is recorded                          |
//! | that of an only shard   | no shard, or any shard 0   | as with no identity                                   |
//! | an identity             | anything else              | the start fails                                       |
//!
//! A *placed* shard is one declared with `Shards::placed`, where a function of the program assigns the keys rather than
//! a hash.
//!
//! A journal without an identity may come from an empty directory that has replaced the real one by mistake. Each shard
//! remembers the journal incarnation of the shards that it has called, and *objects* to such a replacement.

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga_host::{BoxFuture, Environment, Host, timeout};
use catga_journal::{Journal, Survives};
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};
use futures_util::future::join_all;

use super::{OwnShard, stored_streams};
use crate::base::placement::ShardIdentity;
use crate::calls::Calls;
use crate::calls::description::Description;
use crate::calls::origin;
use crate::command::handled;
use crate::command::stored::{encode, read};
use crate::scheduler::conflicts::Conflicts;

/// How long a shard waits at its first start for shard 0 to answer.
const FIRST_SHARD_WAIT: Duration = Duration::from_mins(1);

/// The pause between two requests to shard 0 during that wait.
const PAUSE: Duration = Duration::from_millis(100);

/// A shard asks this many other shards, the first ones in the list, whether they object to its journal.
pub(crate) const NEXT_ASKED: usize = 3;

/// How long shard 0 waits at its first start for objections from the other shards.
const OBJECTION_WAIT: Duration = Duration::from_secs(1);

/// Ends each refusal whose remedy is a move of the data.
pub(super) const TO_MOVE: &str =
    "to move the data to new shards, follow docs/recipes/grow-to-shards.md";

/// The environment variable by which an operator lets the named shard begin again without its data.
const EMPTY_SHARD: &str = "CATGA_EMPTY_SHARD";

/// The steps that a shard adds to the start of a node. They are behind a trait, so that a program without shards does
/// not link their code.
pub(crate) trait ShardStart: Send + Sync {
    /// Fails if `journal` belongs to another shard, or has keys of other shards. It runs before any work of the node.
    fn check<'a>(
        &'a self,
        host: &'a dyn Host,
        journal: &'a dyn Journal,
    ) -> BoxFuture<'a, Result<(), Fault>>;

    /// Records the identity of this shard in the journal. It runs before the node makes or serves calls.
    fn record<'a>(&'a self, calls: &'a Calls) -> BoxFuture<'a, Result<(), Fault>>;
}

/// The key of the record that holds the identity.
fn key() -> StreamName {
    StreamName::from_stored("catga.agenda/shard")
}

/// Fails unless `journal` fits this node. `shard` is `None` if the node belongs to no shard. The journal must then not
/// belong to one of several shards.
pub(crate) async fn check(
    host: &dyn Host,
    journal: &dyn Journal,
    shard: Option<&dyn ShardStart>,
) -> Result<(), Fault> {
    match shard {
        Some(shard) => shard.check(host, journal).await,
        // Skip the lookup if `time_ms` is `None`. Such a journal backend does not support the scheduler, and cannot
        // have an identity record.
        None if journal.time_ms().is_none() => Ok(()),
        None => match read::<ShardIdentity>(journal, &key()).await? {
            Some((_, former)) if !former.is_alone() => Err(refused(
                "this journal is a shard, and has only some keys; start it as that shard",
            )),
            _ => Ok(()),
        },
    }
}

impl ShardStart for OwnShard {
    fn check<'a>(
        &'a self,
        host: &'a dyn Host,
        journal: &'a dyn Journal,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let former = recorded_identity(self, journal).await?;
            let was_alone = former.as_ref().is_some_and(|(_, former)| former.is_alone());
            if former.is_none() || was_alone {
                check_no_unsharded_data(self, journal, was_alone).await?;
            }
            let has_list_changed = former.is_none_or(|(_, former)| former != self.identity());
            stored_streams::check(self, host, journal, has_list_changed).await
        })
    }

    fn record<'a>(&'a self, calls: &'a Calls) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            await_witness_if_empty(self, calls).await?;
            let own = self.identity();
            let mut conflicts = Conflicts::default();
            loop {
                let former = recorded_identity(self, calls.journal()).await?;
                match &former {
                    Some((_, former)) if *former == own => {
                        if let Some(writes) = stored_streams::record_of_check(self) {
                            // A full journal must not stop the start. The next one checks all names again.
                            let _ = calls.commands.request_writes(writes).await;
                        }
                        return Ok(());
                    }
                    // The list of shards has grown, which `recorded_identity` has allowed.
                    Some((_, former)) if !former.is_alone() => {}
                    _ if self.number > 0 => confirm_with_first_shard(self, calls).await?,
                    _ => ask_for_objections(self, calls).await?,
                }

                let mut writes = stored_streams::record_of_check(self).unwrap_or_default();
                writes.require(key(), former.map(|(offset, _)| offset));
                self.rule.found_own_ids(&mut writes);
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
             in other journals; {TO_MOVE}"
        ))),
        found => Ok(found),
    }
}

/// Checks a journal that may have all keys: it has no identity, or `was_alone` in its list. Fails if it is to become one
/// of several hashed shards, but has already run commands that now have a shard key. The hash would assign most of their
/// stored data to other shards.
async fn check_no_unsharded_data(
    shard: &OwnShard,
    journal: &dyn Journal,
    was_alone: bool,
) -> Result<(), Fault> {
    // Two cases are fine: a placement function can assign all stored keys to this shard, and a single shard owns every
    // key anyway.
    if shard.shards.placement.function.is_some() || shard.others().next().is_none() {
        return Ok(());
    }
    for message in shard.shards.keyed() {
        if journal.record(&handled::key(message.name)).await?.is_some() {
            return Err(refused(&format!(
                "this journal has run `{}` for all keys, and no data moves by itself; use `Shards::placed` with a \
                 function that leaves its keys here, or, {TO_MOVE}",
                message.name
            )));
        }
    }

    // An import or a renamed command leaves streams, but none of those records. A journal without an identity is not
    // refused for undeclared streams, since it may already have served as this shard.
    if was_alone && let Some(stream) = stored_streams::find_undeclared(shard, journal)? {
        return Err(refused(&format!(
            "this journal has had all keys, and its stream `{stream}` may belong to another shard; declare its \
             aggregate in the `Shards`, or, {TO_MOVE}"
        )));
    }
    Ok(())
}

/// Fails unless shard 0 has the same list of shards as this new `shard`, and does not object to its journal.
///
/// Suppose the count is raised from 4 to 5 by mistake. The fifth shard starts on an empty journal, which has no
/// identity to compare with. Without this check, it would take keys whose data is in the other four journals.
async fn confirm_with_first_shard(shard: &OwnShard, calls: &Calls) -> Result<(), Fault> {
    let host = &calls.node.host;
    let first = &shard.shards.applications()[0];
    let link = calls.links.get(first).map_err(Fault::internal)?;
    let until = host.now() + FIRST_SHARD_WAIT;
    tracing::info!("a new shard waits until `{first}` has confirmed the list of shards");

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
/// In a new installation, shard 0 starts before all others. So the start continues if they do not answer, and calls
/// [wait for one of them](await_witness_if_empty).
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

/// Makes the calls of shard 0 wait until another shard has answered, if its journal has run no command. Only the other
/// shards know whether such a journal replaces a lost one.
async fn await_witness_if_empty(shard: &OwnShard, calls: &Calls) -> Result<(), Fault> {
    let journal = calls.journal();
    let is_in_memory = journal.guarantees().log == "memory";
    if shard.number > 0 || is_in_memory || is_loss_accepted(&shard.shards.applications()[0]) {
        return Ok(());
    }
    for message in shard.shards.keyed() {
        if journal.record(&handled::key(message.name)).await?.is_some() {
            return Ok(());
        }
    }
    let links = shard.others().filter_map(|other| calls.links.get(other).ok());
    for witness in links.filter_map(|link| link.shard.as_ref()) {
        witness.is_awaited.store(true, Ordering::Release);
    }
    Ok(())
}

/// True if an operator has let the shard `name` begin again without its data.
fn is_loss_accepted(name: &str) -> bool {
    Environment::of_process().text(EMPTY_SHARD).is_ok_and(|empty| empty.as_deref() == Some(name))
}

/// Fails if this shard has lost its journal, according to the description of an `other` shard.
///
/// The other shard remembers an incarnation of this shard. This journal must be that incarnation, or be restored from
/// it. Otherwise the shard would serve all its keys as if they had no data.
pub(crate) async fn check_not_lost(calls: &Calls, other: &Description) -> Result<(), Fault> {
    let Some((own, known)) = &other.journal_of_caller else { return Ok(()) };
    if is_loss_accepted(own) {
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
