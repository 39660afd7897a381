//! Shards in memory.

use std::time::Duration;

use catga::Builder;
use catga::applications::{Export, Import, Shards};
use catga::errors::Outcome;
use catga::prelude::*;
use catga_testkit::{ShardCalls, TestShards, run};

/// Replies with the number of its shard.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.open", reply = usize)]
struct Open(u64);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.opened", stream = Account, key = account)]
struct Opened {
    account: u64,
}

#[derive(Clone, Default)]
struct Account;

#[aggregate(name = "account")]
impl Account {
    fn opened(&mut self, _event: &Opened) {}
}

contract! { AccountsApi: Open }

struct Accounts(usize);

#[service]
impl Accounts {
    async fn open(&self, cmd: Open, tx: &mut Tx) -> Answer<usize> {
        tx.append(Opened { account: cmd.0 });
        Ok(self.0)
    }
}

fn shards() -> Shards {
    Shards::hashed("accounts", 3).key(|it: &Open| it.0).streams::<Account>()
}

fn program(number: usize, calls: ShardCalls) -> Builder {
    let export = Export::new().contract::<AccountsApi>().events::<(Opened,)>();
    Catga::builder()
        .service(move |_| Accounts(number))
        .shard(number, Import::sharded(shards(), |_| calls.clone()).contract::<AccountsApi>())
        .export(export.trusted_shards(&shards()).caller("shop").over(calls))
}

fn open_on(shard: usize) -> Open {
    Open((0..100).find(|it| shards().number_of(it) == Some(shard)).expect("each shard has keys"))
}

#[test]
fn an_isolated_shard_exchanges_no_calls_or_events_until_it_is_healed() {
    run(1, async |host| {
        let program = |number, calls| program(number, calls).host(host.clone());
        let accounts = TestShards::start(shards(), program).await.expect("they start");
        let import = accounts.import("shop").contract::<AccountsApi>().events::<(Opened,)>();
        let shop =
            Catga::builder().host(host.clone()).import(import).start().await.expect("it starts");
        let copies = async || {
            host.advance(Duration::from_mins(1)).await;
            shop.events().of::<Opened>().page(10).await.expect("it reads").events.len()
        };
        assert_eq!(accounts.node(0).send(open_on(2)).await, Ok(2));
        assert_eq!(copies().await, 1);

        accounts.isolate(2);
        assert_eq!(accounts.node(2).send(open_on(2)).await, Ok(2));
        assert_eq!(shop.send(open_on(1)).await, Ok(1));
        for (node, shard) in [(&shop, 2), (accounts.node(0), 2), (accounts.node(2), 0)] {
            let answer = node.send(open_on(shard)).await;
            let is_refused =
                matches!(&answer, Err(Failure::Fault(it)) if it.outcome() == Outcome::NotExecuted);
            assert!(is_refused, "{answer:?}");
        }
        assert_eq!(copies().await, 2);

        accounts.heal();
        assert_eq!(shop.send(open_on(2)).await, Ok(2));
        assert_eq!(copies().await, 4);
    });
}
