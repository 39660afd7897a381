//! Accounts: the streams that end, begin again, are forgotten and have snapshots, indexes and personal data. Their
//! events go to all views, subscribers and outboxes.

use std::sync::Arc;

use catga::prelude::*;
use catga::{FaultCode, Personal};

use super::coverage::Case;
use super::tenants::{id_of_person, tenant_of};
use super::world::{SECRET, World};

/// The account that is never closed.
pub(crate) const SAVINGS: u64 = 0;

/// More events than a stream needs for a snapshot.
const INTEREST_EVENTS: usize = 1_050;

/// Makes an event large enough that a compaction is worth it.
const MEMO_BYTES: usize = 1_200;

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Refused {
    #[error("the account has too little")]
    Overdraft,
    #[error("the account is closed")]
    Closed,
    #[error("the name has that state already")]
    Unchanged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds cents, or takes them if they are negative.
    Move(i64),
    /// Begins the stream again.
    Carry,
    /// Ends the stream.
    Close,
    /// Adds many cents, each by an event of its own.
    Interest,
}

/// Replies with the new balance.
#[derive(Clone, Debug, Command, Serialize, Deserialize)]
#[command(name = "account.change", reply = i64, error = Refused)]
pub(crate) struct ChangeAccount {
    pub(crate) account: u64,
    /// Names the request in all its events, mails, rows and messages.
    pub(crate) token: u64,
    pub(crate) change: Change,
    pub(crate) person: Option<u64>,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "account.changed", stream = Account, key = account)]
pub(crate) struct Changed {
    pub(crate) account: u64,
    pub(crate) token: u64,
    pub(crate) change: Change,
    /// The balance that the handler has loaded.
    pub(crate) before: i64,
    /// A person with the encrypted name.
    pub(crate) owner: Option<(u64, Personal<String>)>,
    memo: String,
}

impl Changed {
    pub(crate) fn moved_cents(&self) -> i64 {
        if let Change::Move(cents) = self.change { cents } else { 0 }
    }
}

/// A cent of interest. Only the aggregate folds it.
#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "account.earned", stream = Account, key = account)]
pub(crate) struct Earned {
    pub(crate) account: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) number: u64,
    pub(crate) cents: i64,
    origin: Origin,
}

/// Tells whether a state began as a snapshot. It is no part of the state, so all origins are equal.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(from = "()", into = "()")]
struct Origin {
    is_snapshot: bool,
}

impl From<()> for Origin {
    fn from((): ()) -> Self {
        Self { is_snapshot: true }
    }
}

impl From<Origin> for () {
    fn from(_: Origin) {}
}

impl std::fmt::Debug for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Origin")
    }
}

impl PartialEq for Origin {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[aggregate(name = "account", ended = "1s", snapshots)]
impl Account {
    fn changed(&mut self, event: &Changed) {
        self.number = event.account;
        match event.change {
            Change::Carry => self.cents = event.before,
            _ => self.cents += event.moved_cents(),
        }
    }

    fn earned(&mut self, _event: &Earned) {
        self.cents += 1;
    }

    /// About every other change adds the account to this index, or removes it.
    #[index]
    pub(crate) fn odd_cents(&self) -> Option<i64> {
        (self.cents % 2 == 1).then_some(self.cents)
    }

    /// Has several values, of which a change may keep some, and which may repeat: 101 cents have the entries 0 and 1.
    #[index]
    pub(crate) fn digits(&self) -> Vec<i64> {
        digits_of(self.cents)
    }
}

pub(crate) fn digits_of(cents: i64) -> Vec<i64> {
    cents.to_string().chars().filter_map(|digit| digit.to_digit(10)).map(i64::from).collect()
}

pub(crate) fn name_of(person: u64) -> String {
    format!("{SECRET} {person}")
}

pub(super) struct Accounts(pub(super) Arc<World>);

#[service]
impl Accounts {
    async fn change(&self, cmd: ChangeAccount, tx: &mut Tx) -> Answer<i64, Refused> {
        let ChangeAccount { account, token, change, person } = cmd;
        if tx.context().tenant.is_none() {
            tx.for_tenant(tenant_of(account))?;
        }
        let owner = match person {
            Some(number) => match tx.person(&id_of_person(number)).await {
                Ok(person) => Some((number, person.encrypt(&name_of(number))?)),
                Err(fault) if fault.code() == FaultCode::PersonErased => None,
                Err(fault) => return Err(fault.into()),
            },
            None => None,
        };
        let opened = match tx.open::<Account>(&account).await {
            Err(fault) if fault.code() == FaultCode::StreamEnded => Err(Refused::Closed)?,
            opened => opened?,
        };
        let before = opened.state().map_or(0, |state| state.cents);
        let is_snapshot = opened.state().is_some_and(|state| state.origin.is_snapshot);
        self.0.count(Case::LoadedSnapshot, usize::from(is_snapshot));
        let event = Changed { account, token, change, before, owner, memo: "m".repeat(MEMO_BYTES) };
        if before + event.moved_cents() < 0 {
            return Err(Refused::Overdraft.into());
        }
        if let Change::Carry | Change::Close = change {
            let mut loaded = opened.into_loaded().ok_or(Refused::Closed)?;
            match change {
                Change::Carry => loaded.begin_again(event),
                _ => loaded.end(event),
            }
            return Ok(before);
        }
        let mut loaded = opened.emit(event)?;
        if change == Change::Interest {
            (0..INTEREST_EVENTS).for_each(|_| loaded.emit(Earned { account }));
        }
        Ok(loaded.into_state().cents)
    }
}

/// A subscriber with a `Tx` records it for each change.
#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "tally.tallied", stream = Tally, key = account)]
pub(crate) struct Tallied {
    pub(crate) account: u64,
    pub(crate) token: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Tally;

#[aggregate(name = "tally")]
impl Tally {
    fn tallied(&mut self, _event: &Tallied) {}
}

/// The subscriber that no release changes.
pub(super) struct Cache {
    pub(super) world: Arc<World>,
    pub(super) machine: usize,
}

#[service]
impl Cache {
    #[subscriber(name = "cache", each = "node", from = "start")]
    async fn cache(&self, event: &Changed) -> Result<(), Fault> {
        self.world.caches.lock().entry(self.machine).or_default().push(event.token);
        Ok(())
    }
}
