use std::sync::Arc;

use catga::Builder;
pub(super) use catga::applications::Shards;
use catga::host::Host;
use catga_testkit::VirtualHost;

pub(super) use crate::fixture::{
    CallFaults, Declined, Export, FaultCode, Import, MINUTE, MemoryCalls, SECOND, fault, run,
};
pub(super) use catga::prelude::*;

/// Books the cents on the account, and replies with its balance. Account 7 is closed.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.book", reply = i64, error = Declined)]
pub(super) struct Book(pub(super) u64, pub(super) i64);

/// A saga that moves 5 cents from the first account to the second.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.transfer", reply = i64, error = Declined)]
pub(super) struct Transfer(pub(super) u64, pub(super) u64);

/// A handler with a `Tx` on the shard of the first account, which acts on the second.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.act")]
pub(super) struct Act(pub(super) u64, pub(super) u64, pub(super) How);

#[derive(Serialize, Deserialize)]
pub(super) enum How {
    Send,
    Load,
    Append,
}

/// A saga on shard 0, with a child and a step without a `Tx` for this account.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.close", reply = String, error = Declined)]
pub(super) struct Close(pub(super) u64);

/// Replies with the shard, the principal and the grants.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.greet", reply = String, error = Declined)]
pub(super) struct Greet(pub(super) u64);

/// Replies with the shard of the account.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "account.find", reply = usize)]
pub(super) struct Find(pub(super) u64);

#[derive(Clone, Query, Serialize, Deserialize)]
#[query(name = "shard.number", reply = usize)]
pub(super) struct Number;

contract! { pub(super) Api: Book, Transfer, Act, Close, Greet, Find, Number }

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.booked", stream = Account, key = account)]
pub(super) struct Booked {
    account: u64,
    cents: i64,
}

#[derive(Clone, Default)]
pub(super) struct Account(i64);

#[aggregate(name = "account")]
impl Account {
    fn booked(&mut self, event: &Booked) {
        self.0 += event.cents;
    }
}

pub(super) struct Accounts(pub(super) usize);

#[service]
impl Accounts {
    async fn book(&self, Book(account, cents): Book, tx: &mut Tx) -> Answer<i64, Declined> {
        if account == 7 {
            return Err(Declined::TooMuch(0).into());
        }
        let before = tx.load::<Account>(&account).await?.map_or(0, |it| it.0);
        tx.append(Booked { account, cents });
        Ok(before + cents)
    }

    async fn transfer(&self, Transfer(from, to): Transfer, saga: &Saga) -> Answer<i64, Declined> {
        saga.send(Book(from, -5)).compensate(Book(from, 5)).await?;
        saga.send(Book(to, 5)).within(10 * MINUTE).compensate(Book(to, -5)).await
    }

    async fn act(&self, Act(_, account, how): Act, tx: &mut Tx) -> Answer<()> {
        match how {
            How::Send => _ = tx.send(Book(account, 1)),
            How::Load => _ = tx.load::<Account>(&account).await?,
            How::Append => tx.append(Booked { account, cents: 1 }),
        }
        Ok(())
    }

    async fn close(&self, Close(account): Close, saga: &Saga) -> Answer<String, Declined> {
        saga.send(Transfer(account, 3)).await?;
        saga.send(Greet(account)).await
    }

    async fn greet(&self, _cmd: Greet) -> Answer<String, Declined> {
        let context = catga::Context::current();
        let grants = Vec::from_iter(context.grants.iter());
        Ok(format!("{} {:?} {grants:?}", self.0, context.principal))
    }

    async fn find(&self, _query: Find) -> Answer<usize> {
        Ok(self.0)
    }

    async fn number(&self, _query: Number) -> Answer<usize> {
        Ok(self.0)
    }
}

pub(super) fn keyed(shards: Shards) -> Shards {
    shards
        .key(|it: &Book| it.0)
        .key(|it: &Transfer| it.0)
        .key(|it: &Act| it.0)
        .key(|_: &Close| 0_u64)
        .key(|it: &Greet| it.0)
        .key(|it: &Find| it.0)
        .streams::<Account>()
}

pub(super) fn hashed(count: usize) -> Shards {
    keyed(Shards::hashed("accounts", count))
}

/// Each shard has a hundred accounts.
pub(super) fn placed(count: usize) -> Shards {
    let names = ["eu", "us", "asia"].into_iter().take(count);
    keyed(Shards::placed("accounts", names, |key| Some(key.parse::<usize>().ok()? / 100)))
}

pub(super) fn import(calls: &MemoryCalls, shards: &Shards, caller: &str) -> Import<Api> {
    Import::sharded(shards.clone(), |_| calls.of(caller)).contract::<Api>()
}

pub(super) fn shard(calls: &MemoryCalls, shards: &Shards, number: usize) -> Builder {
    let name = &shards.applications()[number];
    let export = Export::new().contract::<Api>().events::<(Booked,)>().trusted_caller("web");
    Catga::builder()
        .shard(number, import(calls, shards, name))
        .service(move |_| Accounts(number))
        .export(export.trusted_shards(shards).over(calls.of(name)))
}

/// All shards, in memory.
pub(super) struct Bank {
    pub(super) host: Arc<VirtualHost>,
    pub(super) calls: MemoryCalls,
    pub(super) nodes: Vec<Node>,
}

impl Bank {
    pub(super) async fn start(host: &Arc<VirtualHost>, shards: Shards) -> Self {
        let mut bank = Self { host: host.clone(), calls: MemoryCalls::new(), nodes: Vec::new() };
        for number in 0..shards.applications().len() {
            let node = bank.add(shard(&bank.calls, &shards, number)).await;
            bank.nodes.push(node);
        }
        host.sleep(MINUTE).await;
        bank
    }

    pub(super) async fn add(&self, builder: Builder) -> Node {
        Box::pin(builder.host(self.host.clone()).start()).await.expect("it starts")
    }

    /// The cents of each booking, by shard, once all work is done.
    pub(super) async fn bookings(&self) -> Vec<Vec<i64>> {
        self.host.sleep(5 * MINUTE).await;
        futures_util::future::join_all(self.nodes.iter().map(bookings)).await
    }
}

pub(super) async fn bookings(node: &Node) -> Vec<i64> {
    let page = node.events().of::<Booked>().page(1000).await.expect("readable");
    page.events.iter().map(|event| event.decode::<Booked>().expect("a booking").cents).collect()
}

pub(super) fn assert_refused(started: Result<Node, catga::errors::StartError>, why: &str) {
    let error = started.expect_err(why).to_string();
    assert!(error.contains(why), "{error}");
}
