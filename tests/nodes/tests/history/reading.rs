//! Reading recorded events, and the states that aggregates have had.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use catga::history::{At, Events, HistoryCursor, StateError};
use catga::prelude::*;
use catga::{DataDir, OnDisk, Past, Position, RecordedEvent};
use catga_testkit::disk::{Call, Fault};
use catga_tests::{TestCluster, leader, wait_until};

/// Records a deposit for each amount, in one effect.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.deposit")]
struct Deposit {
    account: String,
    amounts: Vec<u64>,
}

#[derive(Event, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[event(name = "account.deposited", version = 2, stream = Account, key = account, tag = parity, past = Paid)]
struct Deposited {
    account: String,
    cents: u64,
    parity: u64,
}

#[derive(Past, Deserialize)]
#[past(name = "account.paid", version = 1)]
struct Paid {
    account: String,
    euros: u64,
}

impl From<Paid> for Deposited {
    fn from(past: Paid) -> Self {
        Self { account: past.account, cents: past.euros * 100, parity: 0 }
    }
}

/// What a former release recorded.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.paid", stream = Account, key = account)]
struct FormerPaid {
    account: String,
    euros: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.closed", stream = Account, key = account)]
struct Closed {
    account: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Account {
    cents: u64,
    closed: bool,
}

#[aggregate(name = "account")]
impl Account {
    fn deposited(&mut self, event: &Deposited) {
        self.cents += event.cents;
    }

    fn closed(&mut self, event: &Closed) {
        assert!(event.account != "panics", "no fold of this");
        self.closed = true;
    }
}

struct Bank;

#[service]
impl Bank {
    async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<()> {
        for cents in cmd.amounts {
            let account = if cents % 5 == 0 { "fifth".to_owned() } else { cmd.account.clone() };
            tx.append(Deposited { account, cents, parity: cents % 2 });
        }
        Ok(())
    }
}

async fn deposit(node: &Node, account: &str, amounts: &[u64]) {
    let deposit = Deposit { account: account.to_owned(), amounts: amounts.to_vec() };
    let correlation = format!("c-{}", amounts.len());
    node.send(deposit).correlation(correlation).await.expect("deposited");
}

async fn in_memory() -> Node {
    Catga::builder().service(|_| Bank).start().await.expect("it starts")
}

/// Writes a checkpoint after each few commands, so that most events are read from files.
async fn on_disk(dir: &Path) -> Node {
    let data = DataDir::new(dir).checkpoint_bytes(2048).checkpoint_interval(Duration::ZERO);
    Catga::builder().service(|_| Bank).data_dir(data).start().await.expect("it starts")
}

/// Reads all pages of `events`.
async fn read(mut events: Events, limit: usize) -> Vec<RecordedEvent> {
    let mut read = Vec::new();
    loop {
        let page = events.page(limit).await.expect("a page");
        assert!(page.events.len() <= limit);
        read.extend(page.events);
        events = events.resume(page.next);
        if !page.has_more {
            let page = events.page(limit).await.expect("a page");
            assert!(page.events.is_empty(), "{:?} after the end", page.events);
            return read;
        }
    }
}

async fn pages_are_what_a_list_has(node: Node) {
    for number in 0..60 {
        let amounts: Vec<_> = (0..number % 8).map(|event| number * 10 + event).collect();
        deposit(&node, ["a", "b", "c"][number as usize % 3], &amounts).await;
    }
    let all = read(node.events(), 1000).await;
    assert_eq!(all.len(), 202);
    let versions: BTreeSet<_> =
        all.iter().map(|event| (&event.meta.stream, event.meta.version)).collect();
    assert_eq!(versions.len(), all.len());
    let (middle, time) = (&all[all.len() / 2 + 1], all[150].meta.at);
    let of = |event: &RecordedEvent| -> Deposited { event.decode().expect("it is one") };
    type Filter<'a> = (fn(Events) -> Events, Box<dyn Fn(&RecordedEvent) -> bool + 'a>);
    let filters: [Filter<'_>; 6] = [
        (|events| events, Box::new(|_| true)),
        (
            |events| events.stream::<Account>("b"),
            Box::new(|it| it.meta.stream.as_str() == "account/b"),
        ),
        (|events| events.tag(Tag::new("parity", &1u64)), Box::new(move |it| of(it).cents % 2 == 1)),
        (
            |events| events.correlation("c-3"),
            Box::new(|it| it.meta.correlation.as_deref() == Some("c-3")),
        ),
        (|events| events.of::<Closed>(), Box::new(|_| false)),
        (
            |events| {
                events.stream::<Account>("fifth").named("account.deposited").correlation("c-7")
            },
            Box::new(move |it| {
                of(it).cents % 5 == 0 && it.meta.correlation.as_deref() == Some("c-7")
            }),
        ),
    ];
    let place = |event: &RecordedEvent| (event.meta.position.offset, event.meta.index);
    for (number, (filter, is_wanted)) in filters.iter().enumerate() {
        for limit in [1, 7, 1000] {
            let what = format!("filter {number}, pages of {limit}");
            let expected = |bound: &dyn Fn(&RecordedEvent) -> bool| -> Vec<_> {
                all.iter().filter(|event| is_wanted(event) && bound(event)).cloned().collect()
            };
            let reversed = |mut events: Vec<_>| {
                events.reverse();
                events
            };
            let events = || filter(node.events());
            assert_eq!(read(events(), limit).await, expected(&|_| true), "{what}");
            let back = read(events().backwards(), limit).await;
            assert_eq!(back, reversed(expected(&|_| true)), "{what}, back");
            let late = expected(&|event| place(event) > place(middle));
            assert_eq!(read(events().after(middle), limit).await, late, "{what}, after");
            let back = read(events().after(middle).backwards(), limit).await;
            assert_eq!(back, reversed(late), "{what}, after, back");
            let early = expected(&|event| place(event) < place(middle));
            assert_eq!(read(events().before(middle), limit).await, early, "{what}, before");
            let since = expected(&|event| event.meta.at >= time);
            assert_eq!(read(events().since(time), limit).await, since, "{what}, since");
            let back = read(events().since(time).backwards(), limit).await;
            assert_eq!(back, reversed(since), "{what}, since, back");
        }
    }
    node.shutdown().await;
}

#[tokio::test]
async fn pages_in_memory_are_what_a_list_has() {
    pages_are_what_a_list_has(in_memory().await).await;
}

#[tokio::test]
async fn pages_on_disk_are_what_a_list_has() {
    let dir = tempfile::tempdir().expect("a directory");
    pages_are_what_a_list_has(on_disk(dir.path()).await).await;
}

#[tokio::test]
async fn events_are_found_under_past_names_too() {
    let node = in_memory().await;
    node.publish(FormerPaid { account: "a".into(), euros: 3 }).await.expect("recorded");
    deposit(&node, "a", &[7]).await;
    node.publish(Closed { account: "a".into() }).await.expect("recorded");
    let found = read(node.events().of::<Deposited>(), 10).await;
    let cents: Vec<_> =
        found.iter().map(|event| event.decode::<Deposited>().expect("read").cents).collect();
    assert_eq!(cents, [300, 7]);
    let both = read(node.events().of::<Closed>().of::<Deposited>(), 10).await;
    assert_eq!(both.len(), 3);
    assert_eq!(
        node.state::<Account>("a").at(At::Version(2)).await.expect("folded").state.cents,
        307
    );
}

#[tokio::test]
async fn a_page_has_at_most_a_mebibyte() {
    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "account.scanned", stream = Account, key = account)]
    struct Scanned {
        account: String,
        text: String,
    }
    let node = in_memory().await;
    for length in [900_000, 400_000, 400_000, 1_000_000, 10] {
        let text = "x".repeat(length);
        node.publish(Scanned { account: "a".into(), text }).await.expect("recorded");
    }
    for events in [node.events(), node.events().stream::<Account>("a")] {
        let (mut events, mut lengths) = (events, Vec::new());
        loop {
            let page = events.page(100).await.expect("a page");
            lengths.push(page.events.len());
            if !page.has_more {
                break;
            }
            events = events.resume(page.next);
        }
        assert_eq!(lengths, [1, 2, 2]);
    }
}

#[tokio::test]
async fn live_events_continue_the_history_without_gaps_or_repeats() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = on_disk(dir.path()).await;
    const COMMANDS: u64 = 200;
    let write = async {
        for number in 0..COMMANDS {
            deposit(&node, "a", &[number * 3 + 1, number * 3 + 2]).await;
        }
    };
    let follow = async |events: Events, count: usize| {
        let (mut live, mut found) = (events.live(), Vec::new());
        while found.len() < count {
            found.push(live.next().await.expect("more comes").expect("it is read"));
        }
        (live, found)
    };
    let start = async {
        wait_until("some are recorded", || node.position().offset.0 > 40).await;
        let stream = node.events().stream::<Account>("fifth");
        tokio::join!(follow(node.events(), 400), follow(stream, 80))
    };
    let ((), ((mut all, seen), (mut stream, fifth))) = tokio::join!(write, start);
    assert_eq!(seen, read(node.events(), 1000).await);
    assert_eq!(fifth, read(node.events().stream::<Account>("fifth"), 1000).await);
    // They end with the node, and backwards at the beginning.
    let mut back = node.events().before(&seen[3]).backwards().live();
    for event in seen[..3].iter().rev() {
        assert_eq!(back.next().await, Some(Ok(event.clone())));
    }
    assert_eq!(back.next().await, None);
    node.shutdown().await;
    assert_eq!((all.next().await, stream.next().await), (None, None));
}

#[tokio::test]
async fn an_aggregate_has_the_state_of_any_version_position_or_time() {
    let node = in_memory().await;
    for cents in [1, 2, 3, 4] {
        deposit(&node, "a", &[cents]).await;
        deposit(&node, "b", &[cents]).await;
        // So that each event has a time of its own.
        let now = node.host().wall_ms();
        wait_until("the clock goes on", || node.host().wall_ms() > now).await;
    }
    let account = node.state::<Account>("a");
    let events = read(node.events().stream::<Account>("a"), 10).await;
    for (event, cents) in events.iter().zip([1, 3, 6, 10]) {
        let meta = &event.meta;
        for at in [At::Version(meta.version), At::Position(meta.position), At::Time(meta.at)] {
            let past = account.at(at).await.expect("it was there");
            assert_eq!((past.state.cents, past.version), (cents, meta.version), "{at:?}");
            assert_eq!((past.position, past.at), (meta.position, meta.at));
        }
    }
    assert_eq!(account.at(At::Latest).await.expect("it is there").state.cents, 10);

    let error = async |at| account.at(at).await.expect_err("it was not there").to_string();
    let versions = "stream `account/a` has no version";
    assert_eq!(error(At::Version(5)).await, format!("{versions} 5: its versions are 1 to 4"));
    assert_eq!(error(At::Version(0)).await, format!("{versions} 0: its versions are 1 to 4"));
    let first = &events[0].meta;
    let begins = format!(
        "stream `account/a` begins later: its first event is at {}, {}",
        first.position, first.at
    );
    assert_eq!(error(At::Time(Timestamp::from_millis(first.at.as_millis() - 1))).await, begins);
    let before = Position { offset: catga::history::Offset(1), ..first.position };
    assert_eq!(error(At::Position(before)).await, begins);
    let none = node.state::<Account>("none").at(At::Latest).await.expect_err("it never was");
    assert_eq!(none.to_string(), "there is no stream `account/none`");
    let fault = async |position| match account.at(At::Position(position)).await {
        Err(StateError::Fault(fault)) => fault.code().as_str(),
        other => panic!("{other:?}"),
    };
    let later = Position { offset: catga::history::Offset(10_000), ..first.position };
    assert_eq!(fault(later).await, "position-not-reached");
    let other = Position { incarnation: first.position.incarnation ^ 1, ..first.position };
    assert_eq!(fault(other).await, "position-unknown");
    let unknown = node.events().after(other).page(1).await.expect_err("another journal");
    assert_eq!(unknown.code().as_str(), "position-unknown");

    node.publish(Closed { account: "panics".into() }).await.expect("recorded");
    let panicked = node.state::<Account>("panics").at(At::Latest).await.expect_err("it panics");
    assert!(panicked.to_string().contains("no fold of this"), "{panicked}");
}

#[tokio::test]
async fn a_cursor_ahead_of_the_node_waits_for_its_events() {
    let node = in_memory().await;
    deposit(&node, "a", &[1]).await;
    let mut ahead = node.position();
    ahead.offset = catga::history::Offset(ahead.offset.0 + 1);
    for place in [HistoryCursor::from(ahead), format!("{ahead}.0").parse().expect("a cursor")] {
        let page = node.events().after(place).page(10).await.expect("a page");
        assert_eq!((page.events.len(), page.next, page.has_more), (0, place, false));
    }
    let mut live = node.events().after(ahead).live();
    deposit(&node, "a", &[2]).await;
    deposit(&node, "a", &[3]).await;
    let event = live.next().await.expect("it comes").expect("it is read");
    assert_eq!(event.decode::<Deposited>().expect("a deposit").cents, 3);
}

#[tokio::test]
async fn a_live_reader_gets_the_rest_of_an_effect_that_the_node_applies_later() {
    let node = in_memory().await;
    deposit(&node, "a", &[1]).await;
    let next = catga::history::Offset(node.position().offset.0 + 1);
    let first = Position { offset: next, ..node.position() };
    let first: HistoryCursor = format!("{first}.0").parse().expect("a cursor");
    let mut live = node.events().after(first).live();
    // It reads before the effect is there, and no later one follows.
    let read = tokio::time::timeout(Duration::from_secs(10), live.next());
    let (read, ()) = tokio::join!(read, deposit(&node, "a", &[2, 3]));
    let event = read.expect("it comes without another effect").expect("more").expect("it is read");
    assert_eq!((event.meta.position.offset, event.meta.index), (next, 1));
}

#[test]
fn a_search_reads_only_the_parts_of_a_long_history_that_may_match() {
    catga_testkit::run(1, async |host| {
        let data =
            DataDir::new("/data").checkpoint_bytes(1 << 18).checkpoint_interval(Duration::ZERO);
        let builder = Catga::builder().host(host.clone()).service(|_| Bank).data_dir(data);
        let node = builder.start().await.expect("it starts");
        let mut positions = Vec::new();
        for number in 0..200 {
            if number % 45 == 2 {
                deposit(&node, "rare", &[1, 2]).await;
                positions.extend([node.position(); 2]);
            }
            deposit(&node, "common", &[1; 512]).await;
        }
        host.advance(Duration::from_secs(5)).await;
        assert!(host.disk().paths().iter().any(|path| path.starts_with("/data/journal/summaries")));
        let count = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&count);
        // Matches no call, and sees each.
        host.disk().fail(Fault::of(Call::Read).every().on(move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
            false
        }));
        let found = async |events: Events| -> Vec<_> {
            read(events, 3).await.iter().map(|event| event.meta.position).collect()
        };
        let rare = || node.events().correlation("c-2");
        let mut backwards = found(rare().backwards()).await;
        assert!(count.load(Ordering::Relaxed) < 140, "{count:?} reads for 200 effects");
        backwards.reverse();
        assert_eq!((&found(rare()).await, &backwards), (&positions, &positions));
        let between = || rare().after(positions[0]).before(positions[4]);
        assert_eq!(found(between()).await, positions[2..4]);
        assert_eq!(found(between().backwards()).await, positions[2..4]);
    });
}

#[test]
fn a_large_effect_on_disk_is_decoded_once_for_all_its_streams() {
    catga_testkit::run(1, async |host| {
        let start = async || {
            let builder = Catga::builder().host(host.clone()).service(|_| Bank);
            builder.data_dir("/data").start().await.expect("it starts")
        };
        let node = start().await;
        deposit(&node, "ann", &Vec::from_iter(1..=100)).await;
        let recorded = read(node.events().stream::<Account>("fifth"), 100).await;
        node.shutdown().await;
        let node = start().await;
        let first = read(node.events().stream::<Account>("fifth"), 100).await;
        assert_eq!(read(node.events().stream::<Account>("ann"), 100).await.len(), 80);
        let second = read(node.events().stream::<Account>("fifth"), 100).await;
        assert_eq!((&first, &second), (&recorded, &recorded));
        assert_eq!(first[0].payload.as_ptr(), second[0].payload.as_ptr(), "one buffer");
    });
}

#[test]
fn a_node_that_is_behind_skips_nothing_of_a_backward_page() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| Catga::builder().service(|_| Bank)).await;
        let (ahead, behind) = (leader(&nodes), (leader(&nodes) + 1) % 3);
        cluster.isolate(behind);
        deposit(&nodes[ahead], "ann", &[1, 2, 3]).await;
        let backwards = |number: usize| nodes[number].events().of::<Deposited>().backwards();
        let first = backwards(ahead).page(1).await.expect("a page");
        let rest = backwards(behind).resume(first.next);
        assert!(rest.page(10).await.expect_err("it is cut off").is_retryable());
        cluster.heal();
        // The node refuses reads until a quorum confirms its leader again.
        let mut count = None;
        let is_read = async || {
            count = rest.page(10).await.ok().map(|page| page.events.len());
            count.is_some()
        };
        catga_testkit::Wait::secs(60).until_async("it catches up", is_read).await;
        assert_eq!(count, Some(2));
    });
}

#[tokio::test]
async fn an_event_does_not_decode_as_another_one_with_fitting_fields() {
    let node = in_memory().await;
    deposit(&node, "a", &[7]).await;
    let found = read(node.events().of::<Deposited>(), 10).await;
    let Err(error) = found[0].decode::<Closed>() else { panic!("a deposit closes the account") };
    assert!(error.reason().contains("event.is::<E>()"), "{error}");
}
