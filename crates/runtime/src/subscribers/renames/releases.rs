//! The journal's records of the subscribers that each release has had, and of the events that they took.
//!
//! A node writes the record of its release when it starts, before it accepts a command. So the record precedes each
//! event that only this release can deliver. Releases with the same subscribers share one record.
//!
//! Balanced nodes may run different programs on one journal. Two of their releases count as those of *one program* if
//! they share a command, a schedule or a subscriber with `each = "cluster"`, or if both have nothing but subscribers.

use std::collections::BTreeSet;

use catga_journal::Journal;
use catga_vocabulary::{Fault, StreamName};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use crate::command::balance::Announcement;
use crate::command::commit::Writes;
use crate::command::stored::{decode, encode};
use crate::subscribers::{PAGE, Subscription, Subscriptions};

/// The prefix of the keys of all records. The rest of a key is a hash of the value.
pub(super) const PREFIX: &str = "catga.agenda/subscriptions/";

/// The subscribers and bridges of one release. Each list is sorted, so that the order of the builder does not matter.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Release {
    #[prost(message, repeated, tag = "1")]
    subscriptions: Vec<Taken>,
    #[prost(message, repeated, tag = "2")]
    retired_subscriptions: Vec<Taken>,
    #[prost(message, repeated, tag = "3")]
    renames: Vec<Rename>,
    #[prost(string, repeated, tag = "4")]
    retired: Vec<String>,
    #[prost(bool, tag = "5")]
    is_balanced: bool,
    /// The hashed names of the commands and schedules. Only the release of a balanced node has them.
    #[prost(fixed64, repeated, tag = "6")]
    handlers: Vec<u64>,
}

/// A type of event that a subscriber takes. A method with a `past_name` is listed under that name, since it moves the
/// cursor of that name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
struct Taken {
    #[prost(string, tag = "1")]
    subscriber: String,
    #[prost(bool, tag = "2")]
    is_cluster_wide: bool,
    #[prost(string, tag = "3")]
    event: String,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
struct Rename {
    #[prost(string, tag = "1")]
    former: String,
    #[prost(string, tag = "2")]
    name: String,
}

impl Release {
    /// The release that has `subscriptions`. `announcement` is set on a balanced node.
    pub(super) fn of(subscriptions: &Subscriptions, announcement: Option<&Announcement>) -> Self {
        let mut taken = BTreeSet::new();
        for subscription in subscriptions.all() {
            if subscription.methods().is_empty() {
                let events = subscription.events.iter();
                taken.extend(events.map(|event| Taken::new(subscription, None, event)));
            }
            for method in subscription.methods() {
                let events = method.events.iter();
                taken.extend(events.map(|event| Taken::new(subscription, method.past_name, event)));
            }
        }

        let declarations = &subscriptions.declarations;
        let retired_subscriptions =
            declarations.retired_subscriptions.iter().filter_map(|retired| {
                Some(Taken::new(subscriptions.get(retired.subscriber)?, None, retired.event))
            });
        let renames = declarations.renamed.iter().map(|renamed| Rename {
            former: renamed.former.to_owned(),
            name: renamed.name.to_owned(),
        });
        let handlers = announcement
            .into_iter()
            .flat_map(|announcement| announcement.commands().chain(&announcement.schedules));
        Self {
            subscriptions: sorted(taken),
            retired_subscriptions: sorted(retired_subscriptions),
            renames: sorted(renames),
            retired: sorted(declarations.retired.iter().map(|name| (*name).to_owned())),
            is_balanced: announcement.is_some(),
            handlers: sorted(handlers.map(|name| xxh3_64(name.as_bytes()))),
        }
    }

    /// The writes that record this release as the latest.
    pub(super) fn writes(&self) -> Writes {
        let value = encode(self);
        let key = StreamName::from_stored(format!("{PREFIX}{:016x}", xxh3_64(&value)));
        let mut writes = Writes::default();
        writes.put(key, value);
        writes
    }

    fn is_of_same_program(&self, other: &Self) -> bool {
        let shares_handler =
            self.handlers.iter().any(|own| other.handlers.binary_search(own).is_ok());
        let mut cluster_wide = self.subscriptions.iter().filter(|taken| taken.is_cluster_wide);
        !(self.is_balanced && other.is_balanced)
            || shares_handler
            || (self.handlers.is_empty() && other.handlers.is_empty())
            || cluster_wide.any(|taken| other.has(&taken.subscriber, true))
    }

    fn has(&self, subscriber: &str, is_cluster_wide: bool) -> bool {
        let mut subscriptions = self.subscriptions.iter();
        subscriptions
            .any(|taken| taken.subscriber == subscriber && taken.is_cluster_wide == is_cluster_wide)
    }

    /// True if one of the two releases takes a type of event that the other has retired for any subscriber.
    fn contradicts(&self, other: &Self) -> bool {
        let retires_taken = |retiring: &Self, taking: &Self| {
            let mut retired = retiring.retired_subscriptions.iter();
            retired.any(|retired| {
                taking.subscriptions.iter().any(|taken| taken.event == retired.event)
            })
        };
        retires_taken(self, other) || retires_taken(other, self)
    }
}

impl Taken {
    fn new(subscription: &Subscription, past_name: Option<&str>, event: &str) -> Self {
        Self {
            subscriber: past_name.unwrap_or(subscription.name).to_owned(),
            is_cluster_wide: subscription.is_cluster_wide(),
            event: event.to_owned(),
        }
    }
}

fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    BTreeSet::from_iter(items).into_iter().collect()
}

/// The names under which one subscriber has run.
pub(super) struct Names<'a> {
    pub(super) all: Vec<&'a str>,
    pub(super) is_cluster_wide: bool,
}

impl Names<'_> {
    /// The events that `list` has under these names.
    fn events_in<'l>(&self, list: &'l [Taken]) -> impl Iterator<Item = &'l str> {
        let own = list.iter().filter(|taken| {
            taken.is_cluster_wide == self.is_cluster_wide && self.all.contains(&&*taken.subscriber)
        });
        own.map(|taken| &*taken.event)
    }
}

/// The recorded releases, as the running release `own` sees them.
pub(super) struct Releases<'a> {
    own: &'a Release,
    /// In the order in which they were last written.
    recorded: Vec<Release>,
}

impl<'a> Releases<'a> {
    pub(super) async fn read(journal: &dyn Journal, own: &'a Release) -> Result<Self, Fault> {
        let mut records = Vec::new();
        // Only a journal with a journal time can list records by prefix.
        let mut next_page = journal.time_ms().map(|_| PREFIX.to_owned());
        while let Some(from) = next_page {
            let page = journal.records(PREFIX, &from, PAGE).await?;
            records.extend(page.records);
            next_page = page.next;
        }
        records.sort_by_key(|(_, record)| record.offset);
        let recorded = records.iter().map(|(key, record)| decode(key, &record.value));
        Ok(Self { own, recorded: recorded.collect::<Result<_, _>>()? })
    }

    /// True if the running release has subscribers, and its record is missing or a later release has overruled it.
    pub(super) fn lacks_own(&self) -> bool {
        let Some(index) = self.recorded.iter().position(|release| release == self.own) else {
            return !self.own.subscriptions.is_empty();
        };
        self.recorded[index + 1..].iter().any(|later| later.contradicts(self.own))
    }

    /// The cursor names of `subscription`, and the names that it has had before or after a rename.
    pub(super) fn names_of(&self, subscription: &Subscription) -> Names<'_> {
        let is_cluster_wide = subscription.is_cluster_wide();
        let releases = self.that_concern(is_cluster_wide).chain([self.own]);
        let renames = Vec::from_iter(releases.flat_map(|release| &release.renames));
        let mut all: Vec<&str> = subscription.cursor_names();
        let mut visited = 0;
        while let Some(&known) = all.get(visited) {
            visited += 1;
            for Rename { former, name } in renames.iter().copied() {
                for (one, other) in [(former, name), (name, former)] {
                    // A program that has both names has two subscribers.
                    if one == known
                        && !all.contains(&&**other)
                        && !self.own.has(other, is_cluster_wide)
                    {
                        all.push(other);
                    }
                }
            }
        }
        Names { all, is_cluster_wide }
    }

    /// For each release that has had one of `names`, the events that it took under them.
    pub(super) fn event_sets(&self, names: &Names<'_>) -> Vec<BTreeSet<&str>> {
        let releases = self.that_concern(names.is_cluster_wide);
        let sets =
            releases.map(|release| BTreeSet::from_iter(names.events_in(&release.subscriptions)));
        sets.filter(|events| !events.is_empty()).collect()
    }

    /// The events that `subscription` takes in another release and not in this one, unless a release has retired them
    /// since.
    pub(super) fn lacking_events(&self, subscription: &Subscription) -> BTreeSet<&str> {
        let names = self.names_of(subscription);
        let mut events = BTreeSet::new();
        for release in self.that_concern(names.is_cluster_wide).chain([self.own]) {
            events.extend(names.events_in(&release.subscriptions));
            for retired in names.events_in(&release.retired_subscriptions) {
                events.remove(retired);
            }
        }
        events.retain(|event| !subscription.events.contains(event));
        events
    }

    /// True if `subscriber`, with `each = "cluster"`, is recorded only for other programs.
    pub(super) fn is_of_another_program(&self, subscriber: &str) -> bool {
        let mut releases = self.recorded.iter().filter(|release| release.has(subscriber, true));
        releases.clone().next().is_some()
            && !releases.any(|release| release.is_of_same_program(self.own))
    }

    /// The subscribers with `each = "node"` of the latest recorded release of this program.
    pub(super) fn latest_on_nodes(&self) -> BTreeSet<&str> {
        let latest = self.that_concern(false).last();
        let taken = latest.into_iter().flat_map(|release| &release.subscriptions);
        taken.filter(|taken| !taken.is_cluster_wide).map(|taken| &*taken.subscriber).collect()
    }

    /// True if a release with the subscriber `newer`, with `each = "node"`, has retired the subscriber `former`.
    pub(super) fn has_replaced(&self, newer: &str, former: &str) -> bool {
        self.recorded.iter().any(|release| {
            release.has(newer, false) && release.retired.iter().any(|retired| retired == former)
        })
    }

    /// The releases that may share a cursor with this one. A cursor in the journal is shared by all programs, and a
    /// cursor on a disk only by the releases of one.
    fn that_concern(&self, is_cluster_wide: bool) -> impl Iterator<Item = &Release> {
        let releases = self.recorded.iter();
        releases.filter(move |release| is_cluster_wide || release.is_of_same_program(self.own))
    }
}
