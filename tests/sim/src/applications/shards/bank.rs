//! The programs of the shards, the tellers and the report. All accounts begin at zero, so their sum ends at zero.

use std::time::Duration;

use catga::Builder;
use catga::applications::{Export, Import, Shards};
use catga::prelude::*;
use futures_util::future::{Either, select, try_join};

use crate::applications::contracts::Refused;
use crate::applications::machine::Application;
use crate::applications::orders::Manner;
use crate::applications::wire::Plug;

pub(in crate::applications) const NAME: &str = "accounts";

/// A debit is declined below this balance.
const BALANCE_MIN: i64 = -1_200;

/// A saga on the shard of `from`.
#[derive(Clone, Copy, Debug, PartialEq, Command, Serialize, Deserialize)]
#[command(name = "account.transfer", error = Refused)]
pub(super) struct Transfer {
    pub(super) id: usize,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) cents: i64,
    pub(super) manner: Manner,
    pub(super) wait_ms: u64,
    /// True if a child makes the credit, and a sent saga collects the fee.
    pub(super) has_children: bool,
    /// True if it is rejected after the credit.
    pub(super) fails: bool,
}

/// The same saga in a teller.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "teller.order", error = Refused)]
pub(super) struct Order(pub(super) Transfer);

/// One change of a balance within a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Leg {
    Debit,
    Credit,
    /// Compensates the debit.
    Refund,
    /// Compensates the credit.
    Reclaim,
    /// The last step, which has no compensation. It sends the collection.
    Fee,
    Collection,
}

#[derive(Clone, Copy, Command, Serialize, Deserialize)]
#[command(name = "account.post", error = Refused)]
pub(super) struct Post(pub(super) Transfer, pub(super) Leg);

/// A saga that posts, and may be cancelled afterwards.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.deliver", error = Refused)]
struct Deliver(Post);

#[derive(Clone, Query, Serialize, Deserialize)]
#[query(name = "account.total", reply = i64)]
pub(super) struct Total {}

contract! { AccountsApi: Transfer, Post, Deliver, Total }

#[derive(Clone, Copy, Debug, PartialEq, Event, Serialize, Deserialize)]
#[event(name = "account.posted", stream = Account, key = account)]
pub(super) struct Posted {
    pub(super) account: u64,
    pub(super) transfer: usize,
    pub(super) leg: Leg,
    pub(super) cents: i64,
}

impl Post {
    fn event(self) -> Posted {
        let Self(Transfer { id, from, to, cents, .. }, leg) = self;
        let (account, cents) = match leg {
            Leg::Debit => (from, -cents),
            Leg::Credit => (to, cents),
            Leg::Refund => (from, cents),
            Leg::Reclaim => (to, -cents),
            Leg::Fee => (from, -1),
            Leg::Collection => (to + 1, 1),
        };
        Posted { account, transfer: id, leg, cents }
    }
}

#[derive(Clone, Default)]
pub(super) struct Account(i64);

#[aggregate(name = "account")]
impl Account {
    fn posted(&mut self, event: &Posted) {
        self.0 += event.cents;
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Sum(i64);

#[projection(name = "sum", version = 1)]
impl Sum {
    fn posted(&mut self, event: &Posted) {
        self.0 += event.cents;
    }
}

struct Accounts {
    sum: View<Sum>,
    shards: Shards,
}

#[service]
impl Accounts {
    async fn transfer(&self, cmd: Transfer, saga: &Saga) -> Answer<(), Refused> {
        // Each replay, on any node and after any fault, must draw a key of the saga's shard.
        let receipt: Uuid = saga.id("receipt");
        assert_eq!(self.shards.number_of(&receipt), self.shards.number_of(&cmd.from));
        transfer(cmd, saga).await
    }

    async fn post(&self, cmd: Post, tx: &mut Tx) -> Answer<(), Refused> {
        let (event, collection) = (cmd.event(), Post(cmd.0, Leg::Collection));
        let balance = tx.load::<Account>(&event.account).await?.map_or(0, |it| it.0);
        if event.leg == Leg::Debit && balance + event.cents < BALANCE_MIN {
            return Err(Refused::Declined.into());
        }
        tx.append(event);
        if event.leg == Leg::Fee && cmd.0.has_children {
            tx.send(Deliver(collection));
        } else if event.leg == Leg::Fee {
            tx.send(collection);
        }
        Ok(())
    }

    async fn deliver(&self, Deliver(post): Deliver, saga: &Saga) -> Answer<(), Refused> {
        saga.send(post).compensate(Post(post.0, Leg::Reclaim)).await?;
        saga.sleep(Duration::from_millis([0, 20, 300, 1_500][post.0.id % 4])).await;
        Ok(())
    }

    async fn total(&self, _query: Total) -> Answer<i64> {
        Ok(self.sum.read(|sum| sum.0)?)
    }
}

struct Teller;

#[service]
impl Teller {
    async fn order(&self, cmd: Order, saga: &Saga) -> Answer<(), Refused> {
        transfer(cmd.0, saga).await
    }
}

async fn transfer(cmd: Transfer, saga: &Saga) -> Answer<(), Refused> {
    let debit = step(saga, Post(cmd, Leg::Debit), Post(cmd, Leg::Refund));
    let credit = async {
        let (credit, reclaim) = (Post(cmd, Leg::Credit), Post(cmd, Leg::Reclaim));
        match cmd.has_children {
            true => step(saga, Deliver(credit), reclaim).await,
            false => step(saga, credit, reclaim).await,
        }
    };
    if cmd.manner == Manner::Parallel {
        try_join(debit, credit).await?;
    } else {
        debit.await?;
        credit.await?;
    }
    if cmd.fails {
        return Err(Refused::Declined.into());
    }
    saga.send(Post(cmd, Leg::Fee)).await
}

/// Waits for a step in the manner of its transfer.
async fn step<C>(saga: &Saga, command: C, compensation: Post) -> Answer<(), Refused>
where
    C: Command<Reply = (), Error = Refused>,
{
    let wait = Duration::from_millis(compensation.0.wait_ms);
    let step = saga.send(command).compensate(compensation);
    match compensation.0.manner {
        Manner::Patient | Manner::Parallel => step.await,
        Manner::TimesOut => step.within(wait).await,
        Manner::Detaches => step.within(wait).detached().await,
        Manner::Drops => match select(step, saga.sleep(wait)).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(Refused::Declined.into()),
        },
    }
}

/// Adds the program of the application that has `plug`, in a world of `count` shards.
pub(in crate::applications) fn program(builder: Builder, plug: Plug, count: usize) -> Builder {
    let shards = Shards::hashed(NAME, count - usize::from(plug.1 == Application::StaleTeller))
        .key(|it: &Transfer| it.from)
        .key(|it: &Post| it.event().account)
        .key(|it: &Deliver| it.0.event().account)
        .streams::<Account>()
        .projection::<Sum>();
    let import = Import::sharded(shards.clone(), |_| plug.clone()).contract::<AccountsApi>();
    match plug.1 {
        Application::Shard(number) => {
            let export = Export::new()
                .contract::<AccountsApi>()
                .events::<(Posted,)>()
                .trusted_shards(&shards)
                .trusted_caller(Application::Teller.name())
                .trusted_caller(Application::StaleTeller.name())
                .caller(Application::Report.name());
            let builder = builder.service(|wiring| Accounts { sum: wiring.projection(), shards });
            builder.shard(number, import).export(export.over(plug))
        }
        Application::Report => builder.import(import.events::<(Posted,)>()),
        _ => builder.service(|_| Teller).import(import),
    }
}
