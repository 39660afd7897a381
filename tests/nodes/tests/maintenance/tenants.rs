//! A running service gets tenants, and a tenant is deleted.

use std::path::Path;
use std::time::Duration;

use catga::admin::ClearedTenant;
use catga::prelude::*;
use catga::tools::{EventReaders, check_events};
use catga::{Builder, FaultCode, Personal, RootKeys, States};
use catga_testkit::Wait;
use catga_tests::fault;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "card.issued", stream = Card, key = card)]
struct Issued {
    card: u32,
    holder: Personal<String>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "card.withdrawn", stream = Card, key = card)]
struct Withdrawn {
    card: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Card {
    number: u32,
    holder: Personal<String>,
}

#[aggregate(name = "card")]
impl Card {
    fn issued(event: &Issued) -> Self {
        Self { number: event.card, holder: event.holder.clone() }
    }

    fn withdrawn(&mut self, _event: &Withdrawn) {}

    #[index]
    fn number(&self) -> u32 {
        self.number
    }
}

/// Issues a card to the member with the last digit of its number.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "card.issue")]
struct Issue(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "card.withdraw")]
struct Withdraw(u32);

/// Sends a job that withdraws the card in a year, under a name that all tenants use.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "card.limit")]
struct Limit(u32);

/// Sends a saga that waits for an event which never comes.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "card.order-watch")]
struct OrderWatch(u32);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "card.watch")]
struct Watch(u32);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "card.list", reply = Vec<u32>)]
struct ListCards {}

struct Club(States<Card>);

#[service]
impl Club {
    async fn issue(&self, Issue(card): Issue, tx: &mut Tx) -> Answer<()> {
        let holder = tx.person(&("member", card % 10)).await?.encrypt(&"Ann".to_owned())?;
        tx.create(Issued { card, holder })?;
        Ok(())
    }

    async fn withdraw(&self, Withdraw(card): Withdraw, tx: &mut Tx) -> Answer<()> {
        tx.load::<Card>(&card).await?.expect("issued").end(Withdrawn { card });
        Ok(())
    }

    async fn limit(&self, Limit(card): Limit, tx: &mut Tx) -> Answer<()> {
        tx.send(Withdraw(card)).after(Duration::from_hours(365 * 24)).named("expiry");
        Ok(())
    }

    async fn order_watch(&self, OrderWatch(card): OrderWatch, tx: &mut Tx) -> Answer<()> {
        tx.send(Watch(card));
        Ok(())
    }

    async fn watch(&self, Watch(card): Watch, saga: &Saga) -> Answer<()> {
        saga.next::<Withdrawn>(&card).await?;
        Ok(())
    }

    async fn list(&self, _query: ListCards) -> Answer<Vec<u32>> {
        let cards = self.0.by(Card::NUMBER).take(1000).await?;
        Ok(cards.iter().map(|card| card.number).collect())
    }
}

fn club() -> Builder {
    let keys = RootKeys::parse(&"5a".repeat(32)).expect("a key");
    Catga::builder().personal_data(keys).portable_events::<Card>().service(|n| Club(n.states()))
}

async fn start_in(builder: Builder, dir: &Path) -> Node {
    Box::pin(builder.data_dir(dir).start()).await.expect("it starts")
}

async fn start_with_tenants() -> Node {
    Box::pin(club().separate_tenants().start()).await.expect("it starts")
}

/// Leaves the cards `0..count` in `dir`, from a release without tenants.
async fn issue_without_tenants(dir: &Path, count: u32) {
    let node = start_in(club(), dir).await;
    for card in 0..count {
        node.send(Issue(card)).await.expect("issued");
    }
    let undeclared = node.tenants().assign_all("north").await.expect_err("no tenants");
    assert!(undeclared.message().contains(".separate_tenants()"), "{undeclared}");
    node.shutdown().await;
}

async fn cards(node: &Node, tenant: &str) -> Answer<Vec<u32>> {
    node.ask(ListCards {}).tenant(tenant).await
}

/// `None` once the holder is erased.
async fn holder(node: &Node, card: u32) -> Option<String> {
    let card = node.states::<Card>().all_tenants().get(&card).await.expect("read").expect("issued");
    node.people().decrypt(&card.holder).await.expect("decrypted")
}

async fn open_sagas(node: &Node) -> usize {
    node.sagas().list(None, "", 10).await.expect("listed").items.len()
}

#[tokio::test]
async fn the_lists_of_a_service_that_gets_tenants_fail_until_its_streams_are_assigned() {
    let dir = tempfile::tempdir().expect("a directory");
    issue_without_tenants(dir.path(), 210).await;
    let node = start_in(club().separate_tenants(), dir.path()).await;
    assert_eq!(fault(cards(&node, "north").await).code(), FaultCode::WrongState);
    assert_eq!(fault(node.send(Withdraw(1)).tenant("north").await).code(), FaultCode::Denied);

    let tenants = node.tenants();
    for _repetition in 0..2 {
        assert_eq!(tenants.assign::<Card>(&0, "south").await, Ok(()));
        assert_eq!(tenants.assign_person(&("member", 0), "south").await, Ok(()));
    }
    for (card, tenant, code) in [
        (0, "north", FaultCode::WrongState),
        (999, "north", FaultCode::NotFound),
        (1, " ", FaultCode::InvalidMessage),
    ] {
        assert_eq!(tenants.assign::<Card>(&card, tenant).await.expect_err("refused").code(), code);
    }
    assert_eq!(tenants.assign_all("north").await, Ok(209 + 9), "the other cards and members");
    assert_eq!(tenants.assign_all("south").await, Ok(0));
    assert_eq!(cards(&node, "north").await, Ok((1..210).collect()));
    node.send(Withdraw(1)).tenant("north").await.expect("it is its own");
    node.shutdown().await;

    let node = start_in(club().separate_tenants(), dir.path()).await;
    assert_eq!(cards(&node, "north").await, Ok((2..210).collect()));
    assert_eq!(cards(&node, "south").await, Ok(vec![0]));
    // Member 0 also holds card 10, which is north's.
    assert_eq!(
        node.tenants().clear("south", "has left").await.expect_err("shared").code(),
        FaultCode::WrongState
    );
    assert_eq!(holder(&node, 10).await.as_deref(), Some("Ann"));
    node.erase_person("member/0", "has left").await.expect("erased");
    assert_eq!(holder(&node, 0).await, None);
    assert_eq!(holder(&node, 2).await.as_deref(), Some("Ann"));
    node.shutdown().await;
}

#[tokio::test]
async fn the_deletion_of_a_tenant_leaves_the_other_as_it_was() {
    let node = start_with_tenants().await;
    for (tenant, first) in [("north", 11), ("south", 21)] {
        for card in first..first + 3 {
            node.send(Issue(card)).tenant(tenant).await.expect("issued");
        }
        node.send(Withdraw(first + 2)).tenant(tenant).await.expect("withdrawn");
        node.send(Limit(first)).tenant(tenant).await.expect("sent");
        node.send(OrderWatch(first)).tenant(tenant).await.expect("sent");
    }
    Wait::secs(60).until_async("both sagas wait", async || open_sagas(&node).await == 2).await;

    let cleared = node.tenants().clear("north", "has left").await.expect("cleared");
    assert_eq!((cleared.jobs, cleared.open_sagas, cleared.people), (1, 1, 3));
    Wait::secs(60).until_async("its saga has ended", async || open_sagas(&node).await == 1).await;
    assert_eq!(node.tenants().clear("north", "has left").await, Ok(ClearedTenant::default()));
    assert_eq!(holder(&node, 11).await, None);

    let mut streams = node.tenants().streams("north");
    let mut ended = Vec::new();
    while let Some(stream) = streams.next().await.expect("listed") {
        let card: u32 = stream.key().parse().expect("a number");
        node.send(Withdraw(card)).tenant("north").await.expect("withdrawn");
        ended.push(card);
    }
    assert_eq!(ended, [11, 12]);
    assert_eq!(node.tenants().streams("north").next().await, Ok(None));

    assert_eq!(cards(&node, "south").await, Ok(vec![21, 22]));
    assert_eq!(holder(&node, 21).await.as_deref(), Some("Ann"));
    let jobs = node.sends().list("", 10).await.expect("listed").items;
    assert_eq!(Vec::from_iter(jobs.iter().map(|job| job.tenant.as_deref())), [Some("south")]);
}

#[tokio::test]
async fn the_check_of_events_counts_what_has_no_tenant_once_the_program_has_tenants() {
    let dir = tempfile::tempdir().expect("a directory");
    let survey = |readers: EventReaders| {
        let check = check_events(dir.path(), None, &readers.aggregate::<Card>(), |_| Ok(()));
        let survey = check.expect("checked").tenants?;
        assert!(survey.shared_streams.is_empty());
        let cards = survey.unowned_streams.get("card").copied();
        Some((cards, survey.unowned_people, survey.shared_person_ids))
    };
    issue_without_tenants(dir.path(), 12).await;
    assert_eq!(survey(EventReaders::new()), None);
    assert_eq!(survey(EventReaders::new().separate_tenants()), Some((Some(12), 10, vec![])));

    // With global ids, both tenants use one person, as they did in an earlier release.
    let node = start_in(club().separate_tenants().person_ids_are_global(), dir.path()).await;
    node.tenants().assign::<Card>(&0, "north").await.expect("assigned");
    node.send(Issue(21)).tenant("north").await.expect("issued");
    node.send(Issue(31)).tenant("south").await.expect("issued");
    node.shutdown().await;
    assert_eq!(survey(EventReaders::new()), Some((Some(11), 10, vec!["member/1".to_owned()])));
    let sharing = EventReaders::new().shared_by_tenants::<Card>().person_ids_are_global();
    assert_eq!(survey(sharing), Some((None, 0, vec![])));
}

#[tokio::test]
async fn an_export_keeps_the_owners_of_streams_and_people() {
    let dir = tempfile::tempdir().expect("a directory");
    issue_without_tenants(dir.path(), 3).await;
    let source = start_in(club().separate_tenants(), dir.path()).await;
    source.tenants().assign::<Card>(&1, "north").await.expect("assigned");
    source.tenants().assign_person(&("member", 1), "north").await.expect("assigned");
    source.send(Issue(21)).tenant("south").await.expect("issued");
    let mut export = source.export_events().all_tenants().decrypted();
    let lines = export.next().await.expect("exported").expect("lines");
    source.shutdown().await;

    let target = start_with_tenants().await;
    target.import_events("moved").read(lines.as_bytes()).await.expect("imported");
    assert_eq!(target.tenants().assign_all("west").await, Ok(2 + 2), "the lines without a tenant");
    for (tenant, expected) in [("north", vec![1]), ("south", vec![21]), ("west", vec![0, 2])] {
        assert_eq!(cards(&target, tenant).await, Ok(expected));
    }
    assert_eq!(target.tenants().clear("north", "has left").await.expect("cleared").people, 1);
    assert_eq!(holder(&target, 1).await, None);
    assert_eq!(holder(&target, 21).await.as_deref(), Some("Ann"));
}
