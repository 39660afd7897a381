//! Keeps a journal the same shard of the same list, since no data moves between shards.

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

/// How long the first start of a shard waits for shard 0, and how often it asks.
const FIRST_WAIT: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(100);

/// How many other shards can object to the journal of a shard, and how long the first start of shard 0 waits for them.
pub(crate) const NEXT_ASKED: usize = 3;
const NEXT_WAIT: Duration = Duration::from_secs(1);

/// The variable that names a shard which is to begin again without its data.
const EMPTY_SHARD: &str = "CATGA_EMPTY_SHARD";

/// The first events of the journal, whose streams a start checks. They show a function that moves many keys.
const EVENTS_CHECKED: usize = 1000;

/// The parts that a shard adds to the start. As a trait, only a program with shards has their code.
pub(crate) trait ShardStart: Send + Sync {
    /// Fails if `journal` has other keys than this shard. It precedes all work of the node.
    fn check<'a>(&'a self, journal: &'a dyn Journal) -> BoxFuture<'a, Result<(), Fault>>;

    /// Records which shard the journal is. It precedes all calls.
    fn record<'a>(&'a self, calls: &'a Calls) -> BoxFuture<'a, Result<(), Fault>>;
}

fn key() -> StreamName {
    StreamName::from_stored("catga.agenda/shard")
}

/// Fails unless the node is the `shard` that its `journal` is, or neither is one.
pub(crate) async fn check(
    journal: &dyn Journal,
    shard: Option<&dyn ShardStart>,
) -> Result<(), Fault> {
    match shard {
        Some(shard) => shard.check(journal).await,
        // The journal of another backend may have no scheduler.
        None if journal.time_ms().is_some() && journal.record(&key()).await?.is_some() => {
            Err(refused("this journal is a shard, and has only some keys; start it as that shard"))
        }
        None => Ok(()),
    }
}

impl ShardStart for OwnShard {
    fn check<'a>(&'a self, journal: &'a dyn Journal) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if recorded(self, journal).await?.is_none() {
                check_unused(self, journal).await?;
            }
            // Damage in old history must not stop a start.
            let page = journal.page(Offset::ZERO, &Filter::All, EVENTS_CHECKED).await;
            let mut streams = page.iter().flat_map(|it| &it.events).map(|it| &it.meta.stream);
            match streams.find(|it| self.check_stream(it).is_err()) {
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
                let former = recorded(self, calls.journal()).await?;
                match &former {
                    Some((_, former)) if *former == own => return Ok(()),
                    None if self.number > 0 => ask_first_shard(self, calls).await?,
                    None => ask_next_shards(self, calls).await?,
                    Some(_) => {}
                }
                let mut writes = Writes::default();
                writes.require(key(), former.map(|(offset, _)| offset));
                writes.put(key(), encode(&own));
                if !conflicts.must_repeat(calls.commands.request_writes(writes).await)? {
                    return Ok(());
                }
                calls.node.current_journal().await?;
            }
        })
    }
}

/// The record of `journal`, if that may go on as `shard`.
async fn recorded(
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

/// Fails if the hash would spread keys that this journal has from its time as one application.
async fn check_unused(shard: &OwnShard, journal: &dyn Journal) -> Result<(), Fault> {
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

/// An empty journal cannot know that the list was shorter before, and would take keys that other journals have.
async fn ask_first_shard(shard: &OwnShard, calls: &Calls) -> Result<(), Fault> {
    let host = &calls.node.host;
    let first = &shard.shards.applications()[0];
    let link = calls.links.get(first).map_err(Fault::internal)?;
    let until = host.now() + FIRST_WAIT;
    tracing::info!(target: LOG_TARGET, "a new shard waits until `{first}` has confirmed the list of shards");
    let why = loop {
        match link.describe(calls).await {
            Ok(first) => match first.shard_mismatch(link) {
                None => return check_not_lost(calls, &first).await,
                Some(why) => break why,
            },
            Err(fault) if host.now() >= until || fault.is_permanent() => break fault.to_string(),
            Err(_) => host.sleep(PAUSE).await,
        }
    };
    Err(refused(&format!(
        "a new shard starts only if `{first}` has the same list of shards: {why}"
    )))
}

/// Shard 0 starts first, so it goes on without an answer.
async fn ask_next_shards(shard: &OwnShard, calls: &Calls) -> Result<(), Fault> {
    if calls.journal().guarantees().survives == Survives::Nothing {
        return Ok(());
    }
    let links = shard.others().take(NEXT_ASKED).filter_map(|it| calls.links.get(it).ok());
    let asked = links.map(|link| timeout(&*calls.node.host, NEXT_WAIT, link.describe(calls)));
    for answer in join_all(asked.collect::<Vec<_>>()).await {
        if let Ok(Ok(other)) = answer {
            check_not_lost(calls, &other).await?;
        }
    }
    Ok(())
}

/// Fails if the `other` shard knows another journal of this one, whose keys would begin again.
pub(crate) async fn check_not_lost(calls: &Calls, other: &Description) -> Result<(), Fault> {
    let Some((own, known)) = &other.journal_of_caller else { return Ok(()) };
    if Environment::of_process().text(EMPTY_SHARD).is_ok_and(|it| it.as_ref() == Some(own)) {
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
