//! The readers of the history. Each asks any node for its next page, and keeps only the text of its cursor.

use std::sync::Arc;
use std::time::Duration;

use catga::history::{At, Events, HistoryCursor, Offset, StateError};
use catga::prelude::*;
use catga::{Message, Position, RecordedEvent};
use catga_host::timeout;
use catga_testkit::VirtualHost;
use fastrand::Rng;

use super::accounts::{Account, Changed, SAVINGS};
use super::history::{Entry, Happened};
use super::releases::first;
use super::world::World;
use crate::Violation;
use crate::cluster::Endpoints;
use crate::invariants::{Pages, check_former_state, check_pages, check_stranger, former_states};

/// A reader gives up after this many pages.
const PAGES_MAX: usize = 8;

/// A live reader goes to another node after this time without an event.
const LIVE_WAIT: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Selection {
    All,
    Stream(u64),
    Changes,
    Payments,
    Tag(u32),
    /// The changes of an account, unless they came through the broker.
    Correlation(u64),
}

impl Selection {
    fn of(self, node: &Node) -> Events {
        let all = node.events().all_tenants().local().even_if_incomplete();
        match self {
            Self::All => all,
            Self::Stream(account) => all.stream::<Account>(&account),
            Self::Changes => all.of::<Changed>(),
            Self::Payments => all.named(first::Paid::NAME),
            Self::Tag(name) => all.tag(Tag::new("name", &name)),
            Self::Correlation(account) => all.of::<Changed>().correlation(account.to_string()),
        }
    }

    pub(crate) fn has(self, entry: &Entry) -> bool {
        match (self, &entry.what) {
            (Self::All, _)
            | (Self::Changes, Happened::Changed(_))
            | (Self::Payments, Happened::Paid { .. }) => true,
            (Self::Stream(account) | Self::Correlation(account), Happened::Changed(changed)) => {
                changed.account == account
            }
            (Self::Stream(account), Happened::Earned(earned)) => earned.account == account,
            (Self::Tag(name), Happened::Toggled(toggled)) => toggled.name == name,
            _ => false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Manner {
    Forwards,
    Backwards,
    Live,
}

/// Reads some pages of events, and a former state of an account.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Read {
    pub(crate) selection: Selection,
    pub(crate) manner: Manner,
    limit: usize,
    /// The part of the history that the reader leaves out, and the place of the former state in its stream.
    percent: u64,
    account: u64,
}

/// What one node has answered.
struct Page {
    events: Vec<RecordedEvent>,
    next: Option<String>,
    has_more: bool,
    /// The node had applied this offset before it read.
    applied: Offset,
}

impl Read {
    pub(crate) fn draw(account: u64, rng: &mut Rng) -> Self {
        let selection = match rng.u8(0..6) {
            0 => Selection::All,
            1 => Selection::Changes,
            2 => Selection::Payments,
            3 => Selection::Tag(rng.u32(..2)),
            4 if account != SAVINGS => Selection::Correlation(account),
            _ => Selection::Stream(account),
        };
        let manner = [Manner::Forwards, Manner::Backwards, Manner::Live][rng.usize(..3)];
        let (limit, percent) = ([1, 3, 20, 400][rng.usize(..4)], rng.u64(..100) * rng.u64(..2));
        Self { selection, manner, limit, percent, account }
    }

    pub(crate) async fn run(self, nodes: Endpoints<'_>, world: &World) {
        let pages = self.pages(nodes, world).await;
        let verdict = check_pages(world, self, &pages).and(self.former_state(nodes, world).await);
        if let Err(violation) = verdict.and(check_stranger(self.account, nodes, world).await) {
            world.oracle.report_violation(violation);
        }
    }

    async fn pages(self, nodes: Endpoints<'_>, world: &World) -> Pages {
        let after = Offset(world.history.lock().last_offset().0 * self.percent / 100);
        let (mut events, mut cursor, mut applied) = (Vec::new(), None::<String>, Vec::new());
        let mut has_more = true;
        while has_more && applied.len() < PAGES_MAX {
            let page = |node, _| self.page(node, Arc::clone(&world.host), after, cursor.clone());
            let page = nodes.retry(page).await;
            events.extend(page.events.into_iter().filter(|it| !it.name.starts_with("catga.")));
            applied.push(page.applied);
            (cursor, has_more) = (page.next.or(cursor), page.has_more);
        }
        Pages { after, events, applied, has_more }
    }

    async fn page(
        self,
        node: Node,
        host: Arc<VirtualHost>,
        after: Offset,
        cursor: Option<String>,
    ) -> Option<Page> {
        let position = node.position();
        let mut reader = self.selection.of(&node).after(Position { offset: after, ..position });
        if self.manner == Manner::Backwards {
            reader = reader.backwards();
        }
        if let Some(text) = cursor {
            let cursor: HistoryCursor = text.parse().expect("it is a cursor");
            reader = reader.resume(cursor);
        }
        let applied = position.offset;
        if self.manner != Manner::Live {
            let page = reader.page(self.limit).await.ok()?;
            let next = Some(page.next.to_string());
            return Some(Page { events: page.events, next, has_more: page.has_more, applied });
        }
        let (mut live, mut events) = (reader.live(), Vec::new());
        for _ in 0..self.limit.min(10) {
            let Ok(Some(Ok(event))) = timeout(&*host, LIVE_WAIT, live.next()).await else { break };
            events.push(event);
        }
        let next = events.last().map(|event| HistoryCursor::from(event).to_string());
        Some(Page { events, next, has_more: true, applied })
    }

    async fn former_state(self, nodes: Endpoints<'_>, world: &World) -> Result<(), Violation> {
        let states = former_states(&world.history.lock(), self.account);
        let back = states.len() * self.percent as usize / 100;
        let Some(&chosen) = states.iter().rev().nth(back) else { return Ok(()) };
        let by_version = self.manner == Manner::Forwards;
        let ask = move |node: Node, _| async move {
            let position = node.position();
            (position.offset >= chosen.offset).then_some(())?;
            let at = match by_version {
                true => At::Version(chosen.version),
                false => At::Position(Position { offset: chosen.offset, ..position }),
            };
            match node.state::<Account>(&self.account).all_tenants().at(at).await {
                Err(StateError::Fault(_)) => None,
                shown => Some(shown.map(|past| past.map(|account| account.cents))),
            }
        };
        let shown = nodes.retry(ask).await;
        let last_of_effect = states.iter().rfind(|it| !by_version && it.offset == chosen.offset);
        check_former_state(world, self.account, *last_of_effect.unwrap_or(&chosen), &shown)
    }
}
