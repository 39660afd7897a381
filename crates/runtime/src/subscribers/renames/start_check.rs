//! Refuses the start of a release whose subscribers would repeat or drop work without a declaration.
//!
//! - A subscriber gains a type of event, or is new, and a subscriber that took this type is gone. That may be a rename
//!   or a join, after which each mail would be sent again.
//! - A subscriber lacks a type that it takes in a recorded release, and the program can still record such events. The
//!   subscriber would [wait](super::awaited_events) at the first of them.
//!
//! A rollback passes both checks, since the journal has recorded its subscribers with their types.
//!
//! Once a release has passed all checks, the node *adopts* it: it records the release, and gives the cursor files of
//! renamed subscribers to their new names.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Task;
use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, NO_CONTEXT, linked_events};

use super::awaited_events::AllEvents;
use super::declarations::{Declarations, Renamed, RetiredSubscription};
use super::event_names::EventNames;
use super::former_names::interned;
use super::ownerless::recorded_subscribers;
use super::releases::{Names, PREFIX, Release, Releases};
use crate::base::context::NodeContext;
use crate::base::failure_events::is_failure_event;
use crate::command::Commands;
use crate::command::admission::PayloadHashes;
use crate::command::balance::Announcement;
use crate::command::commit::Writes;
use crate::subscribers::bridges::TakenTopic;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::each_node::cursor_store::CursorKey;
use crate::subscribers::each_node::node_cursors::unreadable;
use crate::subscribers::{CursorStore, Subscription, Subscriptions};
use crate::{StartError, StartFault};

/// How often the cursors of two joined subscribers are read while their owner keeps writing them.
const READS_MAX: usize = 16;

/// The wait between two attempts to record the release.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// What a starting node must still do once all its checks have passed.
#[derive(Debug, Default)]
pub(crate) struct CheckedRelease {
    /// The record of this release; `None` if the journal has it.
    pub(super) record: Option<Writes>,
    /// For each subscriber with `each = "node"`, the other names whose cursor files it may continue.
    pub(super) other_names: Vec<(Arc<Subscription>, Vec<String>)>,
}

/// The stored data with which the subscribers are compared.
struct Check<'a> {
    subscriptions: &'a Subscriptions,
    journal: &'a dyn Journal,
    releases: &'a Releases<'a>,
    /// A backup has no cursor files, so a trial infers them from the recorded releases.
    is_trial: bool,
}

impl Subscriptions {
    /// Compares the subscribers with the recorded ones, and writes nothing. `announcement` is set on a balanced node,
    /// and `store` if the node stores cursors.
    pub(crate) async fn check_release(
        &self,
        commands: &Commands,
        announcement: Option<Announcement>,
        store: Option<&CursorStore>,
    ) -> Result<CheckedRelease, StartError> {
        let mut faults = self.wrong_declarations();
        let mut checked = CheckedRelease::default();
        // An outdated release delivers nothing.
        if faults.is_empty() && !self.all.is_empty() && commands.releases.outdated().is_none() {
            let own = Arc::new(Release::of(self, announcement.as_ref()));
            match self.compare(&commands.node, own, store, &mut faults).await {
                Ok(compared) => checked = compared,
                Err(fault) => faults.push(StartFault::Journal(fault)),
            }
        }
        if faults.is_empty() { Ok(checked) } else { Err(StartError::new(faults)) }
    }

    async fn compare(
        &self,
        node: &NodeContext,
        own: Arc<Release>,
        store: Option<&CursorStore>,
        faults: &mut Vec<StartFault>,
    ) -> Result<CheckedRelease, Fault> {
        let journal = &*node.journal;
        let watches = Vec::from_iter(self.all.iter().map(|_| journal.watch_records(PREFIX)));
        let releases = Releases::read(journal, &own).await?;
        let check =
            Check { subscriptions: self, journal, releases: &releases, is_trial: node.is_trial };
        let gone_from_journal = check.gone_from_journal().await?;
        let gone_from_disk = store.map(|store| check.gone_from_disk(store)).transpose()?;

        let mut other_names = Vec::new();
        for (subscription, watch) in self.all.iter().zip(watches) {
            let names = releases.names_of(subscription);
            let mut predecessors = Vec::new();
            if subscription.is_cluster_wide() {
                predecessors = check.in_journal(subscription, &names, &gone_from_journal).await?;
            } else if let (Some(store), Some(gone)) = (store, &gone_from_disk) {
                predecessors = check.on_disk(subscription, &names, gone, store)?;
                let others = names.all.iter().map(|name| (*name).to_owned());
                other_names.push((subscription.clone(), others.collect()));
            }
            faults.extend(predecessors.into_iter().map(|gone| may_continue(subscription, gone)));
            faults.extend(check.dropped_events(subscription, &names));

            let all_events = AllEvents::new(subscription, own.clone(), watch, &releases);
            // This cannot fail, since a node starts only once.
            let _ = subscription.all_events.set(all_events);
        }
        Ok(CheckedRelease { record: releases.lacks_own().then(|| own.writes()), other_names })
    }

    /// The declarations that contradict the subscribers of the program, or each other.
    fn wrong_declarations(&self) -> Vec<StartFault> {
        const IN_USE: &str = "the program still has that subscriber, or has it as a `past_name`";
        const UNKNOWN: &str =
            "the program has no such subscriber of recorded events, outbox or inbox";

        let mut faults = Vec::new();
        let mut refuse = |option, value: &str, why: &str| {
            faults.push(StartFault::BadOption {
                option,
                value: format!("`{value}`"),
                why: why.to_owned(),
            });
        };
        let is_in_use = |name: &str| {
            self.all.iter().any(|subscription| subscription.cursor_names().contains(&name))
        };

        let Declarations { renamed, retired, retired_subscriptions } = &self.declarations;
        for &Renamed { former, name } in renamed {
            if is_in_use(former) {
                refuse("renamed_subscriber", former, IN_USE);
            }
            if self.get(name).is_none() {
                refuse("renamed_subscriber", name, UNKNOWN);
            }
            if renamed.iter().any(|other| other.former == former && other.name != name) {
                refuse("renamed_subscriber", former, "only one subscriber can continue it");
            }
        }
        for &name in retired {
            if is_in_use(name) {
                refuse("retired_subscriber", name, IN_USE);
            }
        }
        for &RetiredSubscription { subscriber, event } in retired_subscriptions {
            match self.get(subscriber) {
                None => refuse("retired_subscription", subscriber, UNKNOWN),
                Some(subscription) if subscription.events.contains(&event) => {
                    let why = format!("`{subscriber}` still takes that event");
                    refuse("retired_subscription", event, &why);
                }
                Some(_) => {}
            }
        }
        faults.dedup();
        faults
    }

    /// Call this once the cursor files are open, and before the node accepts a command.
    ///
    /// A node must start on a full journal. The returned task then records the release as soon as there is room.
    pub(crate) async fn adopt_release(
        &self,
        commands: &Arc<Commands>,
        checked: CheckedRelease,
    ) -> Result<Option<Task>, Fault> {
        let host = &commands.node.host;
        let mut task = None;
        if let Some(writes) = checked.record {
            let give_up_at = host.now().saturating_add(commands.node.limits.start_wait);
            while let Err(fault) = record(commands, writes.clone()).await {
                if fault.code() == FaultCode::StorageFull {
                    let recording = record_later(commands.clone(), writes);
                    task = Some(host.spawn("subscriptions", Box::pin(recording)));
                    break;
                }
                if !fault.is_retryable() || host.now() >= give_up_at {
                    return Err(fault);
                }
                host.sleep(RETRY_INTERVAL).await;
            }
        }

        // The record comes first. After a rollback, only the record tells the former name where its cursor has gone.
        for (subscription, other_names) in &checked.other_names {
            for other in other_names {
                self.continue_cursor_file(&commands.node, subscription, other).await?;
            }
        }
        Ok(task)
    }

    /// Hands the cursor file of `other`, if there is one, over to `subscription`. That applies if the program has
    /// renamed `other`, or if `subscription` has lost its own file to `other` and returns in a rollback.
    async fn continue_cursor_file(
        &self,
        node: &NodeContext,
        subscription: &Arc<Subscription>,
        other: &str,
    ) -> Result<(), Fault> {
        let Some(files) = &self.ownerless_files else { return Ok(()) };
        let mut renames = self.declarations.renamed.iter();
        let is_renamed =
            renames.any(|rename| rename.former == other && rename.name == subscription.name);
        let has_returned =
            subscription.own_node_cursor().is_some_and(|cursor| cursor.get().is_err());
        if (is_renamed || has_returned) && files.is_of(other, node.journal.incarnation()) {
            files.remove(node, other, Some(subscription.clone())).await?;
        }
        Ok(())
    }
}

impl Check<'_> {
    /// The subscribers with a cursor in the journal that this program has had, and neither has nor mentions.
    async fn gone_from_journal(&self) -> Result<Vec<String>, Fault> {
        let own = Vec::from_iter(self.subscriptions.recorded_names());
        let mut gone = recorded_subscribers(self.journal).await?;
        gone.retain(|name| {
            !own.contains(&name.as_str())
                && !self.subscriptions.declarations.mentions(name)
                && !self.releases.is_of_another_program(name)
        });
        Ok(gone)
    }

    /// The subscribers with a usable cursor in `store` that this program neither has nor mentions.
    fn gone_from_disk(&self, store: &CursorStore) -> Result<Vec<String>, Fault> {
        let own = self.subscriptions.node_cursor_names();
        if self.is_trial {
            let gone = self.releases.latest_on_nodes().into_iter().filter(|name| {
                own.iter().all(|own| own != name) && !self.subscriptions.declarations.mentions(name)
            });
            return Ok(gone.map(str::to_owned).collect());
        }
        let mut files = store.others(&own).map_err(|error| unreadable(&error))?;
        files.retain(|name, path| {
            !self.subscriptions.declarations.mentions(name)
                && store.read(path, name, self.journal.incarnation()).is_ok()
        });
        Ok(files.into_keys().collect())
    }

    /// Those of `gone` whose work `subscription`, which has `each = "cluster"`, may continue.
    async fn in_journal<'g>(
        &self,
        subscription: &Subscription,
        names: &Names<'_>,
        gone: &'g [String],
    ) -> Result<Vec<&'g str>, Fault> {
        let mut predecessors = Vec::new();
        if gone.is_empty() {
            return Ok(predecessors);
        }
        let gained = self.gained_in_journal(subscription, names).await?;
        if gained.is_empty() {
            return Ok(predecessors);
        }

        let own_topic = subscription.target.inbox().and_then(TakenTopic::of);
        for name in gone {
            let stored = EventNames::read(self.journal, name).await?;
            let mut taken = self.recorded_events(name, true);
            taken.extend(stored.current());
            let has_other_topic = match (&own_topic, &stored.topic) {
                (Some(own), Some(other)) => own != other,
                _ => false,
            };
            if may_overlap(&taken, &gained)
                && !has_other_topic
                && !self.have_caught_up_together(subscription.name, name).await?
            {
                predecessors.push(name.as_str());
            }
        }
        Ok(predecessors)
    }

    /// The events that `subscription` takes, and has not taken under any of its `names`.
    async fn gained_in_journal(
        &self,
        subscription: &Subscription,
        names: &Names<'_>,
    ) -> Result<Vec<&'static str>, Fault> {
        let mut gained = self.unrecorded_events(subscription, names);
        for &name in &names.all {
            let keys = RecordKeys::of(name);
            let stored = EventNames::read(self.journal, name).await?;
            gained.retain(|event| !stored.takes(event));

            // The subscriber has run if it has a cursor, or if it was handed over or removed. If its types of that time
            // are not recorded, none of them counts as gained.
            let has_run = self.journal.record(&keys.cursor).await?.is_some()
                || self.journal.record(&keys.successor).await?.is_some();
            let is_unknown =
                stored.current().next().is_none() && self.releases.event_sets(names).is_empty();
            if has_run && is_unknown {
                gained.clear();
            }
        }
        Ok(gained)
    }

    /// True if one effect has moved the cursors of `own` and `past` to the same position. The former release then had
    /// `past` as a `past_name`, which is no longer needed.
    async fn have_caught_up_together(&self, own: &str, past: &str) -> Result<bool, Fault> {
        let own_keys = RecordKeys::of(own);
        let past_keys = RecordKeys::of(past);
        for _ in 0..READS_MAX {
            let Some(of_own) = self.journal.record(&own_keys.cursor).await? else { break };
            let Some(of_past) = self.journal.record(&past_keys.cursor).await? else { break };
            if of_own.offset == of_past.offset {
                let own_cursor = own_keys.decode_cursor(&of_own.value)?.cursor;
                return Ok(own_cursor == past_keys.decode_cursor(&of_past.value)?.cursor);
            }
        }
        Ok(false)
    }

    /// Those of `gone` whose work `subscription`, which has `each = "node"`, may continue.
    fn on_disk<'g>(
        &self,
        subscription: &Subscription,
        names: &Names<'_>,
        gone: &'g [String],
        store: &CursorStore,
    ) -> Result<Vec<&'g str>, Fault> {
        let mut predecessors = Vec::new();
        if gone.is_empty() {
            return Ok(predecessors);
        }
        // Another node may have recorded this release. So only this node's files tell whether the subscriber is new.
        let mut has_run = self.is_trial && !self.releases.event_sets(names).is_empty();
        for &name in &names.all {
            let key =
                CursorKey { subscriber: interned(name), incarnation: self.journal.incarnation() };
            has_run |= store.began(key).map_err(|error| unreadable(&error))?.is_some();
        }
        let gained = if !has_run {
            subscription.events.to_vec()
        } else if self.releases.event_sets(names).is_empty() {
            Vec::new()
        } else {
            self.unrecorded_events(subscription, names)
        };

        for name in gone {
            if may_overlap(&self.recorded_events(name, false), &gained)
                && !names.all.contains(&name.as_str())
                && !self.releases.has_replaced(name, subscription.name)
            {
                predecessors.push(name.as_str());
            }
        }
        Ok(predecessors)
    }

    /// The events that `subscription` takes, and that no recorded release has under one of its `names`.
    fn unrecorded_events(
        &self,
        subscription: &Subscription,
        names: &Names<'_>,
    ) -> Vec<&'static str> {
        let recorded = self.releases.event_sets(names);
        let mut events = subscription.events.to_vec();
        events.retain(|event| !recorded.iter().any(|taken| taken.contains(event)));
        events
    }

    /// The events that any recorded release has under the one name `subscriber`.
    fn recorded_events(&self, subscriber: &str, is_cluster_wide: bool) -> BTreeSet<&str> {
        let names = Names { all: vec![subscriber], is_cluster_wide };
        self.releases.event_sets(&names).into_iter().flatten().collect()
    }

    /// A fault for each type that `subscription` has dropped without a declaration.
    fn dropped_events(&self, subscription: &Subscription, names: &Names<'_>) -> Vec<StartFault> {
        let own = BTreeSet::from_iter(subscription.events.iter().copied());
        let is_rollback = self.releases.event_sets(names).contains(&own);
        if is_rollback {
            return Vec::new();
        }

        let name = subscription.name;
        let lacking = self.releases.lacking_events(subscription).into_iter();
        let dropped = lacking.filter(|event| is_linked(event)).map(|event| {
            let reason = format!(
                "takes `{event}` in another release, and not in this one; take that event again, or add \
                 `.retired_subscription(\"{name}\", \"{event}\")` to the builder"
            );
            StartFault::ChangedSubscriber { name, reason }
        });
        dropped.collect()
    }
}

/// True if this executable has a type that it records under the name `event`. No word is needed for any other name,
/// such as that of an event which was renamed before it had data.
fn is_linked(event: &str) -> bool {
    is_failure_event(event) || linked_events().any(|linked| linked.schema.name == event)
}

/// True if one of the `gained` events is among those that another subscriber has `taken`, or if those are unknown.
fn may_overlap(taken: &BTreeSet<&str>, gained: &[&str]) -> bool {
    gained.iter().any(|event| taken.is_empty() || taken.contains(event))
}

/// The fault for a `subscription` that may continue the subscriber `gone`.
fn may_continue(subscription: &Subscription, gone: &str) -> StartFault {
    let name = subscription.name;
    let join = if subscription.methods().len() > 1 {
        format!("; if only some methods continue it, add `past_name = \"{gone}\"` to those")
    } else {
        String::new()
    };
    let reason = format!(
        "could repeat or miss work of `{gone}`, which has a cursor and is gone; if it was renamed, add \
         `.renamed_subscriber(\"{gone}\", \"{name}\")` to the builder{join}; if the two are unrelated, add \
         `.retired_subscriber(\"{gone}\")`"
    );
    StartFault::ChangedSubscriber { name, reason }
}

async fn record(commands: &Commands, writes: Writes) -> Result<(), Fault> {
    let hashes = PayloadHashes::default();
    let mut call = commands.admission.admit("the subscribers", &[], hashes, &NO_CONTEXT).await?;
    commands.committer.append_writes(&mut call, writes, &NO_CONTEXT).await.map(drop)
}

async fn record_later(commands: Arc<Commands>, writes: Writes) {
    while record(&commands, writes.clone()).await.is_err() {
        commands.node.host.sleep(RETRY_INTERVAL).await;
    }
}
