//! The events that a subscriber takes, and those that it took in earlier releases.
//!
//! An event of a former name that was recorded before the change is still owed to the subscriber. It fails, so that an
//! operator decides about it.

use std::collections::BTreeMap;

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::Journal;
use prost::Message;

use crate::command::commit::Writes;
use crate::subscribers::Subscription;
use crate::subscribers::bridges::{Inbox, TakenTopic};
use crate::subscribers::cursors::records::{RecordKeys, unreadable};

/// The content of the record. Earlier builds neither read nor write it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EventNames {
    #[prost(string, repeated, tag = "1")]
    current: Vec<String>,
    /// The offset up to which it took each former name.
    #[prost(btree_map = "string, uint64", tag = "2")]
    former: BTreeMap<String, u64>,
    /// The subscribers that are not this one under another name, sorted.
    #[prost(string, repeated, tag = "3")]
    distinct_from: Vec<String>,
    /// Only the inbox of a topic has it.
    #[prost(message, optional, tag = "4")]
    pub(super) topic: Option<TakenTopic>,
}

impl EventNames {
    pub(crate) fn of(subscription: &Subscription) -> Self {
        let current = subscription.events.iter().map(|it| (*it).to_owned()).collect();
        let topic = subscription.target.inbox().and_then(Inbox::topic);
        let mut names = Self { current, topic, ..Self::default() };
        let siblings = subscription.siblings().iter();
        siblings.filter(|it| *it != subscription.name).for_each(|it| names.add_distinct(it));
        names
    }

    pub(crate) async fn read(journal: &dyn Journal, subscriber: &str) -> Result<Self, Fault> {
        let key = RecordKeys::of(subscriber).events;
        let value = journal.record(&key).await?.map(|it| it.value).unwrap_or_default();
        Self::decode(value).map_err(|error| unreadable(&key, error))
    }

    /// The offset since which `subscriber` has run as recorded; none if it has had no owner.
    pub(super) async fn recorded_at(
        journal: &dyn Journal,
        subscriber: &str,
    ) -> Result<Option<Offset>, Fault> {
        Ok(journal.record(&RecordKeys::of(subscriber).events).await?.map(|it| it.offset))
    }

    pub(crate) fn writes(&self, subscriber: &str) -> Writes {
        let mut writes = Writes::default();
        writes.put(RecordKeys::of(subscriber).events, self.encode_to_vec().into());
        writes
    }

    /// Adds the names of an earlier release or of a predecessor, which is replaced at the offset `now`.
    pub(crate) fn inherit(&mut self, earlier: &Self, now: Offset) {
        earlier.distinct_from.iter().for_each(|it| self.add_distinct(it));
        let names = earlier.current.iter().map(|name| (name, &now.0)).chain(&earlier.former);
        for (name, upto) in names.filter(|(name, _)| !self.current.contains(name)) {
            let known = self.former.entry(name.clone()).or_default();
            *known = (*known).max(*upto);
        }
    }

    /// True if the subscriber takes `event`, or took it when it was recorded.
    pub(crate) fn includes(&self, event: &RecordedEvent) -> bool {
        let name: &str = &event.name;
        self.current.iter().any(|it| it == name)
            || self.former.get(name).is_some_and(|upto| event.meta.position.offset.0 <= *upto)
    }

    /// The events about which the cursor of this name decides.
    pub(crate) fn current(&self) -> impl Iterator<Item = &str> {
        self.current.iter().map(String::as_str)
    }

    pub(crate) fn takes(&self, name: &str) -> bool {
        self.current().any(|it| it == name)
    }

    /// Leaves the event `name` of one method to the cursor of its past name.
    pub(super) fn leave_out(&mut self, name: &str) {
        if let Some(at) = self.current.iter().position(|it| it == name) {
            self.current.remove(at);
        }
    }

    /// True if the subscriber is known not to take the event `name` now.
    pub(super) fn lacks(&self, name: &str) -> bool {
        !self.current.is_empty() && !self.takes(name)
    }

    pub(super) fn has_dropped(&self, name: &str) -> bool {
        self.former.contains_key(name)
    }

    pub(super) fn takes_any(&self, events: &[&str]) -> bool {
        self.current.iter().chain(self.former.keys()).any(|it| events.contains(&it.as_str()))
    }

    pub(super) fn takes_all_of(&self, other: &Self) -> bool {
        other.current.iter().chain(other.former.keys()).all(|it| self.current.contains(it))
    }

    /// True if the subscriber `own`, which has these names, shares an event with `other` and may be the same one.
    pub(super) fn may_be_renamed(&self, own: &str, (other, names): (&str, &Self)) -> bool {
        !self.is_distinct_from(other)
            && !names.is_distinct_from(own)
            && self.current.iter().any(|it| names.takes_any(&[it.as_str()]))
    }

    pub(super) fn add_distinct(&mut self, subscriber: &str) {
        if let Err(at) = self.distinct_from.binary_search_by_key(&subscriber, String::as_str) {
            self.distinct_from.insert(at, subscriber.to_owned());
        }
    }

    /// True if one program has had both subscribers, or an operator has said that they differ.
    pub(super) fn is_distinct_from(&self, subscriber: &str) -> bool {
        self.distinct_from.binary_search_by_key(&subscriber, String::as_str).is_ok()
    }

    /// True if events of a former name may follow `offset`.
    pub(crate) fn has_former_after(&self, offset: Offset) -> bool {
        self.former.values().any(|upto| offset.0 < *upto)
    }
}

impl Subscription {
    /// # Errors
    /// When this release does not take `event`.
    pub(crate) fn check_taken(&self, event: &RecordedEvent) -> Result<(), String> {
        if self.events.contains(&&*event.name) {
            return Ok(());
        }
        Err(format!(
            "`{}` no longer takes `{}`; retry the event in a release that does, or discard it",
            self.name, event.name
        ))
    }
}
