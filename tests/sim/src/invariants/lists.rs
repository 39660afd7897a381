//! I19 for indexes: each page, each count and each account that a node returns is what the history says, at some moment
//! during the query. A cursor continues right after the last entry of its page, on any node. No finding excuses a
//! difference, since indexes need no forgotten event.
//!
//! *Source.* The rules of indexes in the manual. *Observed:* the answers to [listings](crate::workload::lists). *When:*
//! during the faults on each node that is up, at the end, after the restart of all nodes, and after a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use catga::history::Offset;

use super::Invariant;
use crate::Violation;
use crate::workload::accounts::{Change, digits_of};
use crate::workload::history::{Happened, History};
use crate::workload::lists::{ListAnswer, Listed, Listing, Selection, ShownAccount};
use crate::workload::tenants::{TENANTS, tenant_of};

/// The accounts that are open at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenAccounts {
    by_number: BTreeMap<u64, OpenAccount>,
    /// Counts the changes, to order the beginnings of streams.
    changes: u64,
}

#[derive(Clone, Copy, Debug)]
struct OpenAccount {
    shown: ShownAccount,
    beginning: u64,
}

/// The place of an entry in its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    value: i64,
    beginning: u64,
}

impl OpenAccounts {
    /// Returns the accounts after each effect in `offsets`.
    pub(crate) fn during(history: &History, offsets: &RangeInclusive<Offset>) -> Vec<Self> {
        let mut moments = Vec::new();
        let mut accounts = Self::default();
        let mut reached = *offsets.start();
        for entry in history.entries().take_while(|entry| entry.offset <= *offsets.end()) {
            if entry.offset > reached {
                moments.push(accounts.clone());
                reached = entry.offset;
            }
            match &entry.what {
                Happened::Changed(it) => accounts.change(it.account, it.change),
                Happened::Earned(earned) => accounts.add_cents(earned.account, 1),
                _ => {}
            }
        }
        moments.push(accounts);
        moments
    }

    pub(crate) fn change(&mut self, number: u64, change: Change) {
        self.changes += 1;
        let account = self.by_number.entry(number).or_insert(OpenAccount {
            shown: ShownAccount { number, cents: 0 },
            beginning: self.changes,
        });
        match change {
            Change::Move(cents) => self.add_cents(number, cents),
            Change::Carry => account.beginning = self.changes,
            Change::Close => _ = self.by_number.remove(&number),
            Change::Interest => {}
        }
    }

    fn add_cents(&mut self, number: u64, cents: i64) {
        self.by_number.entry(number).and_modify(|account| account.shown.cents += cents);
    }

    /// Returns all entries that `listing` selects, in its order.
    fn entries(&self, listing: Listing) -> Vec<(Place, ShownAccount)> {
        let mut entries = Vec::new();
        for account in self.by_number.values() {
            if listing.is_of_tenant && tenant_of(account.shown.number) != TENANTS[0] {
                continue;
            }
            for value in selected_values(listing.selection, account.shown.cents) {
                entries.push((Place { value, beginning: account.beginning }, account.shown));
            }
        }
        entries.sort_by_key(|(place, _)| *place);
        if listing.is_reversed {
            entries.reverse();
        }
        entries
    }
}

/// The values under which `selection` has an account with `cents`.
fn selected_values(selection: Selection, cents: i64) -> BTreeSet<i64> {
    let odd_cents = (cents % 2 == 1).then_some(cents).into_iter();
    let has = |digit| digits_of(cents).contains(&digit);
    // In the order of creation, all entries have the same value.
    let created = |is_selected: bool| is_selected.then_some(0).into_iter().collect();
    match selection {
        Selection::OddCents => odd_cents.collect(),
        Selection::OddCentsFrom(least) => odd_cents.filter(|cents| *cents >= least).collect(),
        Selection::Digits => digits_of(cents).into_iter().collect(),
        Selection::Digit(digit) => digits_of(cents).into_iter().filter(|it| *it == digit).collect(),
        Selection::CreatedWithDigits([one, other, third]) => {
            created((has(one) || has(other)) && has(third))
        }
        Selection::CreatedWithOddCentsFrom(least) => created(cents % 2 == 1 && cents >= least),
        Selection::OddCentsWithDigit(digit) => odd_cents.filter(|_| has(digit)).collect(),
    }
}

/// Checks the pages of one listing, one after the other.
pub(crate) struct ListCheck {
    listing: Listing,
    /// The possible places of the cursor; `None` is the beginning. A page fits several places if its last account has
    /// begun again during the query, since that moves the entry and keeps the state.
    cursors: BTreeSet<Option<Place>>,
}

/// What one page must have.
#[derive(Debug)]
struct ExpectedPage {
    entries: Vec<(Place, ShownAccount)>,
    has_more: bool,
}

impl ListCheck {
    pub(crate) fn new(listing: Listing) -> Self {
        Self { listing, cursors: BTreeSet::from([None]) }
    }

    /// Checks that each part of the next `answer` is right at one of the `moments`.
    pub(crate) fn check(
        &mut self,
        answer: &ListAnswer,
        moments: &[OpenAccounts],
    ) -> Result<(), Violation> {
        let listing = self.listing;
        let Listed { page, count, account } = &answer.listed;
        let broken = |expected: String| {
            let what = format!("{listing:?} has got {answer:?}, and the history has {expected}");
            Err(Invariant::Views.broken(what))
        };

        let account_of =
            |moment: &OpenAccounts| Some(moment.by_number.get(&listing.account)?.shown);
        let accounts: Vec<_> = moments.iter().map(account_of).collect();
        if !accounts.contains(account) {
            return broken(format!("the account as {accounts:?}"));
        }
        let counts: Vec<_> = moments.iter().map(|it| it.entries(listing).len() as u64).collect();
        if !counts.contains(count) {
            return broken(format!("the counts {counts:?}"));
        }

        let mut pages = Vec::new();
        for cursor in &self.cursors {
            pages.extend(moments.iter().map(|moment| self.page_after(*cursor, moment)));
        }
        let is_shown = |expected: &&ExpectedPage| {
            let accounts = expected.entries.iter().map(|(_, account)| account);
            accounts.eq(&page.items) && expected.has_more == page.next.is_some()
        };
        let last_place = |page: &ExpectedPage| page.entries.last().map(|(place, _)| *place);
        let cursors: BTreeSet<_> = pages.iter().filter(is_shown).map(last_place).collect();
        if cursors.is_empty() {
            return broken(format!("the pages {pages:?} after {:?}", self.cursors));
        }
        self.cursors = cursors;
        Ok(())
    }

    fn page_after(&self, cursor: Option<Place>, accounts: &OpenAccounts) -> ExpectedPage {
        let Listing { is_reversed, limit, skip, .. } = self.listing;
        let all = accounts.entries(self.listing);
        let passed = match cursor {
            None => skip as usize,
            Some(last) if is_reversed => all.partition_point(|(place, _)| *place >= last),
            Some(last) => all.partition_point(|(place, _)| *place <= last),
        };
        let mut rest = all.into_iter().skip(passed);
        let entries = rest.by_ref().take(limit as usize).collect();
        ExpectedPage { entries, has_more: rest.next().is_some() }
    }
}
