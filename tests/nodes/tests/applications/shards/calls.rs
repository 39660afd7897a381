//! Each kind of call finds the shard of its key.

use catga::host::Host;
use catga::{Call, Layer, Settled};

use super::bank::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "web.pay", reply = i64, error = Declined)]
struct Pay(u64, u64);

struct Web;

#[service]
impl Web {
    async fn pay(&self, Pay(from, to): Pay, saga: &Saga) -> Answer<i64, Declined> {
        saga.send(Book(from, -5)).compensate(Book(0, 5)).await?;
        saga.send(Book(to, 5)).await
    }
}

async fn web(bank: &Bank, count: usize) -> Node {
    let import = import(&bank.calls, &hashed(count), "web").events::<(Booked,)>();
    bank.add(Catga::builder().service(|_| Web).import(import)).await
}

/// The numbers are from Python's `hashlib`.
#[test]
fn the_hash_never_changes() {
    let shards = hashed(4);
    let numbers = Vec::from_iter((0..10_u64).filter_map(|it| shards.number_of(&it)));
    assert_eq!(numbers, [0, 1, 2, 3, 2, 3, 3, 2, 3, 0]);
    assert_eq!([shards.number_of("jürgen"), shards.number_of(&("eu", 7_u8))], [Some(1), Some(2)]);
}

#[test]
fn a_key_counts_once_through_whichever_shard_it_comes() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        for node in &bank.nodes {
            assert_eq!(node.send(Book(2, 1)).key("k").await, Ok(1));
            assert_eq!(node.send(Book(2, 1)).key("k").principal("ann").await, Ok(2));
            assert_eq!(node.send(Transfer(1, 3)).key("k").principal("ann").await, Ok(5));
        }
        assert_eq!(bank.bookings().await, [vec![], vec![-5], vec![1, 1], vec![5]]);
    });
}

#[test]
fn a_call_keeps_its_user_and_may_have_the_position_of_any_shard() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        let seen = bank.nodes[1].position();
        for node in &bank.nodes {
            let greeted = node.send(Greet(2)).principal("ann").grants(["pay"]).after(seen).await;
            assert_eq!(greeted.as_deref(), Ok(r#"2 Some("ann") ["pay"]"#));
            assert_eq!(node.send(Greet(2)).await.as_deref(), Ok("2 None []"));
            assert_eq!(node.ask(Find(2)).after(seen).await, Ok(2));
            assert_eq!(node.send(Book(2, 0)).after(seen).await, Ok(0));
        }
        let greeted = web(&bank, 4).await.send(Greet(2)).grants(["pay"]).await;
        assert_eq!(greeted.as_deref(), Ok(r#"2 Some("app:web") []"#));
    });
}

#[test]
fn sends_steps_and_children_of_a_shard_run_on_the_shards_of_their_keys() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        let faults = CallFaults { lost_responses: 0.2, doubled: 0.5, ..CallFaults::default() };
        bank.calls.disturb(host.clone(), faults);
        let node = &bank.nodes[0];
        for (account, greeted) in [(0, "0 None []"), (1, "1 None []")] {
            assert_eq!(
                node.send(Close(account)).deadline(5 * MINUTE).await.as_deref(),
                Ok(greeted)
            );
            assert_eq!(node.send(Act(0, account, How::Send)).await, Ok(()));
        }
        assert_eq!(bank.bookings().await, [vec![-5, 1], vec![-5, 1], vec![], vec![5, 5]]);
    });
}

#[test]
fn edge_layers_see_the_calls_of_clients_and_no_job_of_another_shard() {
    /// Guards the messages whose names begin so.
    struct Tellers(&'static str);
    impl Layer for Tellers {
        async fn around<C: Call>(&self, call: C) -> C::Outcome {
            match call.context().grants.contains("teller")
                || !<C::Message as catga::Message>::NAME.starts_with(self.0)
            {
                true => call.proceed().await,
                false => C::Outcome::fault(Fault::denied("only for tellers")),
            }
        }
    }
    run(1, async |host| {
        let (calls, shards) = (MemoryCalls::new(), hashed(4));
        let mut bank = Bank { host: host.clone(), calls, nodes: Vec::new() };
        for (number, name) in shards.applications().iter().enumerate() {
            let export = Export::new().contract::<Api>().caller("web").trusted_shards(&shards);
            let builder = Catga::builder()
                .host(host.clone())
                .edge(Tellers(""))
                .layer(Tellers("account.transfer"))
                .service(move |_| Accounts(number))
                .shard(number, import(&bank.calls, &shards, name))
                .export(export.over(bank.calls.of(name)));
            bank.nodes.push(Box::pin(builder.start()).await.expect("it starts"));
        }
        let (node, web) = (&bank.nodes[2], web(&bank, 4).await);
        assert!(node.send(Close(1)).grants(["teller"]).deadline(MINUTE).await.is_ok());
        assert_eq!(node.send(Act(0, 1, How::Send)).grants(["teller"]).await, Ok(()));
        assert_eq!(fault(node.send(Book(1, 9)).key("k").await).code(), FaultCode::Denied);
        assert!(web.send(Pay(1, 2)).await.is_err());
        assert_eq!(bank.bookings().await, [vec![], vec![-5, 1], vec![], vec![5]]);
    });
}

#[test]
fn a_withdrawal_reaches_the_shard_of_the_step() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        bank.calls.disturb(host.clone(), CallFaults { lost_responses: 1.0, ..Default::default() });
        assert!(bank.nodes[1].send(Transfer(1, 2)).deadline(11 * MINUTE).await.is_err());
        bank.calls.heal();
        assert_eq!(bank.bookings().await, [vec![], vec![-5, 5], vec![5, -5], vec![]]);
    });
}

#[test]
fn a_caller_spans_the_shards_and_copies_the_events_of_all() {
    run(1, async |host| {
        let mut bank = Bank::start(&host, hashed(4)).await;
        // Its copy begins when the caller has events of the others.
        bank.nodes.remove(3).shutdown().await;
        let web = web(&bank, 4).await;
        assert_eq!(web.send(Pay(1, 2)).await, Ok(5));
        assert_eq!(web.send(Pay(1, 7)).await, Err(Declined::TooMuch(0).into()));
        assert_eq!(bank.bookings().await, [vec![5], vec![-5, -5], vec![5]]);
        let _last = bank.add(shard(&bank.calls, &hashed(4), 3)).await;
        assert_eq!(web.send(Book(3, 9)).await, Ok(9));
        host.sleep(5 * MINUTE).await;
        let mut copied = bookings(&web).await;
        copied.sort_unstable();
        assert_eq!((copied, web.health().degraded), (vec![-5, -5, 5, 5, 9], vec![]));
    });
}

#[test]
fn the_answer_of_all_shards_names_one_that_is_down() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        bank.nodes[2].shutdown().await;
        for node in [&web(&bank, 4).await, &bank.nodes[1]] {
            let accounts = node.import("accounts");
            let refused = accounts.ask_all(Number, SECOND).await.expect_err("a reply is missing");
            assert!(refused.message().contains("`accounts-2` has not replied"), "{refused}");
            assert!(refused.message().contains("`.even_if_incomplete()`"), "{refused}");

            let all =
                accounts.even_if_incomplete().ask_all(Number, SECOND).await.expect("imported");
            assert_eq!(all.replies, [0, 1, 3].map(|it| (format!("accounts-{it}"), it)));
            assert_eq!(Vec::from_iter(all.failures.iter().map(|it| &it.0)), ["accounts-2"]);
            assert!(fault(node.ask(Number).await).message().contains("ask_all"));
            assert!(node.import("account").ask_all(Number, SECOND).await.is_err());
        }
    });
}

#[test]
fn a_caller_with_a_stale_list_puts_no_account_into_another_journal() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        let stale = web(&bank, 3).await;
        assert_eq!(fault(stale.send(Greet(2)).await).code(), FaultCode::WrongShard);
        assert_eq!(fault(stale.ask(Find(2)).await).code(), FaultCode::WrongShard);
        let accounts = stale.import("accounts");
        let refused = accounts.ask_all(Number, SECOND).await.expect_err("no shard replies");
        assert_eq!(refused.code(), FaultCode::WrongShard);
        let all = accounts.even_if_incomplete().ask_all(Number, SECOND).await.expect("imported");
        assert_eq!(all.failures.len(), 3);
        assert!(stale.send(Pay(0, 2)).await.is_err());
        assert_eq!(bank.bookings().await, [vec![-5, 5], vec![], vec![], vec![]]);
        assert!(stale.health().degraded.concat().contains("of the 4 hashed shards"));
    });
}

#[test]
fn a_handler_cannot_use_a_stream_of_another_shard() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        for how in [How::Load, How::Append] {
            let refused = fault(bank.nodes[0].send(Act(0, 1, how)).await);
            assert_eq!(refused.code(), FaultCode::WrongShard, "{refused}");
        }
        let read = bank.nodes[0].events().stream::<Account>(&1_u64).page(1).await;
        assert_eq!(read.expect_err("it is elsewhere").code(), FaultCode::WrongShard);
        let state = bank.nodes[0].state::<Account>(&1_u64).at(catga::history::At::Latest).await;
        assert!(state.is_err_and(|it| it.to_string().contains("`accounts-1`")));
        assert_eq!(bank.nodes[0].send(Act(0, 9, How::Append)).await, Ok(()));
        assert_eq!(bank.bookings().await.concat(), [1]);
    });
}

#[test]
fn a_key_without_a_shard_fails_its_call_or_its_step() {
    run(1, async |host| {
        let bank = Bank::start(&host, placed(2)).await;
        assert!(fault(bank.nodes[0].send(Book(200, 1)).await).message().contains("no shard"));
        for from in [0, 100] {
            assert!(bank.nodes[0].send(Transfer(from, 200)).await.is_err());
        }
        assert_eq!(bank.bookings().await, [[-5, 5], [-5, 5]]);
    });
}

#[test]
fn transfers_that_wait_for_a_shard_leave_room_for_the_others() {
    run(1, async |host| {
        let mut bank = Bank::start(&host, hashed(4)).await;
        bank.nodes.remove(3).shutdown().await;
        let (node, shards) = (&bank.nodes[0], hashed(4));
        let payers = (10..).filter(|it: &u64| shards.number_of(it) == Some(1)).take(1100);
        let waiting = payers.map(|from| node.send(Transfer(from, 3)).deadline(MINUTE));
        let meanwhile = async {
            host.sleep(3 * SECOND).await;
            assert_eq!(node.send(Transfer(1, 2)).deadline(2 * SECOND).await, Ok(5));
            bank.add(shard(&bank.calls, &shards, 3)).await
        };
        let (answers, _last) = tokio::join!(futures_util::future::join_all(waiting), meanwhile);
        assert_eq!(answers.iter().find(|it| it.is_err()), None);
        assert_eq!(node.send(Book(3, 0)).await, Ok(5 * 1100));
    });
}

#[test]
fn a_wrong_address_does_not_count_a_shard_twice() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<Api>().caller("web").over(calls.of("accounts-1"));
        let bank = Bank { host: host.clone(), calls, nodes: Vec::new() };
        let _first = bank.add(shard(&bank.calls, &hashed(2), 0).export(export)).await;
        let web = web(&bank, 2).await;
        let accounts = web.import("accounts").even_if_incomplete();
        let all = accounts.ask_all(Number, SECOND).await.expect("imported");
        assert_eq!(all.replies.len(), 1);
        assert!(all.failures[0].1.to_string().contains("leads to `accounts-0`"), "{all:?}");
    });
}

#[test]
fn sends_for_a_shard_that_is_down_leave_workers_for_the_others() {
    run(1, async |host| {
        let bank = Bank::start(&host, hashed(4)).await;
        bank.nodes[3].shutdown().await;
        for account in [3; 300].into_iter().chain([1]) {
            assert_eq!(bank.nodes[0].send(Act(0, account, How::Send)).await, Ok(()));
        }
        host.sleep(2 * SECOND).await;
        assert_eq!(bookings(&bank.nodes[1]).await, [1]);
    });
}
