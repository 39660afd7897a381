//! A journal record that lists the event types that a subscriber takes now, and those that it took in earlier releases.
//!
//! The node that delivers a subscriber's events (its owner) writes this record to the journal. Other releases learn
//! from it what a subscriber did, even if their program lacks that subscriber.
//!
//! The record also keeps a release from dropping events unnoticed. Suppose the subscriber `mail` retires
//! `order.placed` at offset 100, while its cursor is at 90. The events of that type between 90 and 100 are still *owed*
//! to `mail`: it should have got them, but no longer can. They become dead letters, so that an operator decides whether
//! to retry or to discard them.

use std::collections::BTreeMap;

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use prost::Message;

use crate::command::commit::Writes;
use crate::subscribers::Subscription;
use crate::subscribers::bridges::TakenTopic;
use crate::subscribers::cursors::records::{RecordKeys, unreadable};

/// The types of events of one subscriber, by their names, as the journal stores them.
///
/// A journal may have the cursor of a subscriber without this record.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EventNames {
    /// The types that the subscriber takes.
    #[prost(string, repeated, tag = "1")]
    current: Vec<String>,
    /// The types that the subscriber has dropped, each with the offset up to which it took them.
    #[prost(btree_map = "string, uint64", tag = "2")]
    former: BTreeMap<String, u64>,
    /// The subscribers that are known not to be this subscriber under another name. Sorted, for a binary search.
    #[prost(string, repeated, tag = "3")]
    distinct_from: Vec<String>,
    /// For an inbox that reads a broker's topic: that topic, and the commands that it takes from there. `None` for all
    /// other subscribers.
    #[prost(message, optional, tag = "4")]
    pub(super) topic: Option<TakenTopic>,
}

impl EventNames {
    /// The record for `subscription` as this release declares it, without anything from earlier releases.
    pub(crate) fn of(subscription: &Subscription) -> Self {
        let current = subscription.events.iter().map(|name| (*name).to_owned()).collect();
        let topic = subscription.target.inbox().and_then(TakenTopic::of);
        let mut names = Self { current, topic, ..Self::default() };

        // Two subscribers of the same program cannot be one subscriber before and after a rename.
        for sibling in subscription.siblings() {
            if sibling != subscription.name {
                names.add_distinct(sibling);
            }
        }
        names
    }

    /// Reads the record of `subscriber`. A missing record reads as an empty one.
    pub(crate) async fn read(journal: &dyn Journal, subscriber: &str) -> Result<Self, Fault> {
        let key = RecordKeys::of(subscriber).events;
        let value = journal.record(&key).await?.map(|record| record.value).unwrap_or_default();
        Self::decode(value).map_err(|error| unreadable(&key, error))
    }

    /// The offset at which the record of `subscriber` was last written: since then, the subscriber has run as the
    /// record says. `None` if no owner has written the record.
    pub(super) async fn recorded_at(
        journal: &dyn Journal,
        subscriber: &str,
    ) -> Result<Option<Offset>, Fault> {
        Ok(journal.record(&RecordKeys::of(subscriber).events).await?.map(|record| record.offset))
    }

    /// The writes that store these names as the record of `subscriber`.
    pub(crate) fn writes(&self, subscriber: &str) -> Writes {
        let mut writes = Writes::default();
        writes.put(RecordKeys::of(subscriber).events, self.encode_to_vec().into());
        writes
    }

    /// Adds the record `earlier`, which is from an earlier release or from a subscriber that was handed over to this
    /// one. A type that `earlier` takes, and this subscriber does not, counts as dropped at the offset `now`.
    pub(crate) fn inherit(&mut self, earlier: &Self, now: Offset) {
        for subscriber in &earlier.distinct_from {
            self.add_distinct(subscriber);
        }

        let taken_until_now = earlier.current.iter().map(|name| (name, &now.0));
        for (name, upto) in taken_until_now.chain(&earlier.former) {
            if !self.current.contains(name) {
                let taken_upto = self.former.entry(name.clone()).or_default();
                *taken_upto = (*taken_upto).max(*upto);
            }
        }
    }

    /// True if the subscriber takes the type of `event`, or still took it when the event was recorded.
    pub(crate) fn includes(&self, event: &RecordedEvent) -> bool {
        let name: &str = &event.name;
        self.takes(name)
            || self.former.get(name).is_some_and(|upto| event.meta.position.offset.0 <= *upto)
    }

    /// The event types that this subscriber tracks with its own cursor. A method with a `past_name` was once a separate
    /// subscriber, and still uses that subscriber's cursor. So its types are [left out](Self::leave_out).
    pub(crate) fn current(&self) -> impl Iterator<Item = &str> {
        self.current.iter().map(String::as_str)
    }

    /// True if `name` is one of the [current](Self::current) types.
    pub(crate) fn takes(&self, name: &str) -> bool {
        self.current().any(|current| current == name)
    }

    /// Removes the type `name` for a method with a `past_name`, because the cursor of the past name tracks that type.
    /// If two methods take the type, it is listed twice, and only one entry is removed.
    pub(super) fn leave_out(&mut self, name: &str) {
        if let Some(index) = self.current.iter().position(|current| current == name) {
            self.current.remove(index);
        }
    }

    /// True if the subscriber is known not to take the type `name`. False for an empty record, since a missing record
    /// reads as empty too.
    pub(super) fn lacks(&self, name: &str) -> bool {
        !self.current.is_empty() && !self.takes(name)
    }

    /// True if the subscriber takes, or once took, one of the types `events`.
    pub(super) fn takes_any(&self, events: &[&str]) -> bool {
        self.current.iter().chain(self.former.keys()).any(|name| events.contains(&name.as_str()))
    }

    /// True if the subscriber takes every type that `other` takes or once took.
    pub(super) fn takes_all_of(&self, other: &Self) -> bool {
        other.current.iter().chain(other.former.keys()).all(|name| self.current.contains(name))
    }

    /// Notes that `subscriber` is not this subscriber under another name.
    fn add_distinct(&mut self, subscriber: &str) {
        if let Err(index) = self.distinct_from.binary_search_by_key(&subscriber, String::as_str) {
            self.distinct_from.insert(index, subscriber.to_owned());
        }
    }

    /// True if one program has had both this subscriber and `subscriber`.
    pub(super) fn is_distinct_from(&self, subscriber: &str) -> bool {
        self.distinct_from.binary_search_by_key(&subscriber, String::as_str).is_ok()
    }

    /// True if events of a dropped type may still be owed to the subscriber after `offset`.
    pub(crate) fn owes_dropped_types_after(&self, offset: Offset) -> bool {
        self.former.values().any(|upto| offset.0 < *upto)
    }
}
