//! What belongs where: each stream, index, singleton, lease and guard is declared, or else refused.

use std::sync::Arc;

use catga::applications::Sharded;
use catga::errors::StartError;
use catga::host::Host;
use catga::{BlindIndex, Builder, RootKeys, States, Unique};
use catga_testkit::VirtualHost;

use super::bank::{
    Declined, Export, FaultCode, Import, MINUTE, MemoryCalls, Shards, assert_refused, fault, run,
};
use catga::prelude::*;

const EMAILS: Unique = Unique::new("email");
/// It has the name of the unique index, and a declaration of its own.
const HASHES: BlindIndex = BlindIndex::new("email");

/// Does something on the shard of its key, and replies with a text.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "club.do", reply = String, error = Declined)]
pub(super) struct Do(pub(super) String, pub(super) Deed);

#[derive(Serialize, Deserialize)]
pub(super) enum Deed {
    /// Appends to the invoice `(tenant, number)`.
    Issue(String, u32),
    /// Counts in the stream with this key, and replies with the count.
    Count(String),
    /// Counts in a stream whose key is a new id, and replies with that id.
    CountNew,
    /// Claims the value for the owner.
    Claim(String, u64),
    ClaimInTenant(String, String),
    Hash(String),
    Guard(String),
    Tagged(String),
    Fence(String, u64),
    Remind,
}

/// A saga that takes an id, waits for a count with that key, and replies with the id.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "club.pay", reply = String, error = Declined)]
pub(super) struct Pay(pub(super) String, pub(super) Payer);

#[derive(Serialize, Deserialize)]
pub(super) enum Payer {
    /// The saga sends the count itself.
    Saga,
    Child,
    /// The saga replies at once.
    Nobody,
    /// The saga first waits for a count with the key of the command.
    Later,
}

contract! { Api: Do, Pay }

#[derive(Event, Serialize, Deserialize)]
#[event(name = "counter.counted", stream = Counter, key = name)]
pub(super) struct Counted {
    pub(super) name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "counter.tagged", stream = Counter, key = name, tag = member)]
struct Tagged {
    name: String,
    member: String,
}

#[derive(Clone, Default)]
pub(super) struct Counter(u32);

#[aggregate(name = "counter")]
impl Counter {
    fn counted(&mut self, _event: &Counted) {
        self.0 += 1;
    }

    fn tagged(&mut self, _event: &Tagged) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "invoice.issued", stream = Invoice, key = (tenant, number))]
pub(super) struct Issued {
    pub(super) tenant: String,
    number: u32,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Invoice(String);

#[aggregate(name = "invoice")]
impl Invoice {
    fn issued(&mut self, event: &Issued) {
        self.0.clone_from(&event.tenant);
    }

    #[index]
    fn tenant(&self) -> &str {
        &self.0
    }
}

struct Club;

#[service]
impl Club {
    async fn act(&self, Do(key, deed): Do, tx: &mut Tx) -> Answer<String, Declined> {
        let taken = Declined::TooMuch(0);
        match deed {
            Deed::Issue(tenant, number) => tx.append(Issued { tenant, number }),
            Deed::Count(name) => {
                let counter = tx.open::<Counter>(&name).await?.emit(Counted { name })?;
                return Ok(counter.0.to_string());
            }
            Deed::CountNew => {
                let name = tx.new_id::<Uuid>().to_string();
                tx.append(Counted { name: name.clone() });
                return Ok(name);
            }
            Deed::Claim(value, owner) => EMAILS.claim(tx, &value, &owner, taken).await?,
            Deed::ClaimInTenant(tenant, value) => {
                EMAILS.claim(tx, &(tenant, value), &1_u64, taken).await?
            }
            Deed::Hash(value) => return Ok(HASHES.hash(tx, &value).await?),
            Deed::Guard(member) => tx.require(Tag::new("member", &member)),
            Deed::Tagged(member) => tx.append(Tagged { name: key, member }),
            Deed::Fence(lease, token) => tx.require_lease(&lease, token).await?,
            Deed::Remind => _ = tx.send(Do(key.clone(), Deed::Count(key))).named("reminder"),
        }
        Ok(String::new())
    }

    async fn pay(&self, Pay(key, payer): Pay, saga: &Saga) -> Answer<String, Declined> {
        let payment = saga.id::<Uuid>("payment").to_string();
        match payer {
            Payer::Child => return saga.send(Pay(key, Payer::Saga)).await,
            Payer::Nobody => return Ok(payment),
            Payer::Later => _ = saga.next::<Counted>(&key).await?,
            Payer::Saga => {}
        }
        saga.send(Do(payment.clone(), Deed::Count(payment.clone()))).await?;
        Ok(saga.next::<Counted>(&payment).await?.name)
    }
}

/// A service that makes the node keep the index of the invoices.
struct Lists(#[expect(dead_code, reason = "only its declaration matters")] States<Invoice>);

#[service]
impl Lists {
    #[subscriber(name = "lists", each = "cluster", from = "start")]
    async fn issued(&self, _event: &Issued) -> Result<(), Fault> {
        Ok(())
    }
}

pub(super) fn keyed(shards: Shards) -> Shards {
    shards.key(|command: &Do| command.0.clone()).key(|command: &Pay| command.0.clone())
}

/// The keys `0` to `3` are on the shards with those numbers.
pub(super) fn four() -> Shards {
    keyed(Shards::hashed("club", 4))
}

pub(super) fn one() -> Shards {
    keyed(Shards::hashed("club", 1))
}

pub(super) fn shard(calls: &MemoryCalls, shards: &Shards, number: usize) -> Builder {
    let name = &shards.applications()[number];
    let import = Import::sharded(shards.clone(), |_| calls.of(name)).contract::<Api>();
    Catga::builder()
        .personal_data(RootKeys::parse(&"7".repeat(64)).expect("a key"))
        .service(|_| Club)
        .shard(number, import)
        .export(Export::new().contract::<Api>().trusted_shards(shards).over(calls.of(name)))
}

pub(super) async fn try_start(
    host: &Arc<VirtualHost>,
    shards: &Shards,
    program: impl Fn(Builder) -> Builder,
) -> Result<Vec<Node>, StartError> {
    let calls = MemoryCalls::new();
    let mut nodes = Vec::new();
    for number in 0..shards.applications().len() {
        let builder = program(shard(&calls, shards, number)).host(host.clone());
        nodes.push(Box::pin(builder.start()).await?);
    }
    Ok(nodes)
}

pub(super) async fn start(host: &Arc<VirtualHost>, shards: Shards) -> Vec<Node> {
    try_start(host, &shards, |builder| builder).await.expect("they start")
}

pub(super) async fn act(node: &Node, key: &str, deed: Deed) -> Answer<String, Declined> {
    node.send(Do(key.to_owned(), deed)).await
}

#[track_caller]
pub(super) fn assert_wrong_shard(answer: Answer<String, Declined>, text: &str) {
    let fault = fault(answer);
    assert_eq!(fault.code(), FaultCode::WrongShard, "{fault}");
    assert!(fault.message().contains(text), "{fault}");
}

fn with_feed(builder: Builder) -> Builder {
    builder.singleton("feed", |node, lease| async move {
        // The other shards may still be starting.
        node.host().sleep(MINUTE).await;
        node.send(Do("1".into(), Deed::Count("1".into()))).await?;
        lease.lost().await;
        Ok(())
    })
}

fn with_all_known_parts(builder: Builder) -> Builder {
    with_feed(builder).index(EMAILS).index(HASHES).service(|wiring| Lists(wiring.states()))
}

#[test]
fn the_start_names_each_undeclared_part_that_the_builder_knows() {
    run(1, async |host| {
        let declarations = [
            "a stream of `invoice`",
            r#"`.index(Unique::new("email"), Sharded::ByKey)`"#,
            r#"`.index(BlindIndex::new("email"), Sharded::ByKey)`"#,
            "`.list(…::TENANT)`",
            r#"`.singleton("feed", Sharded::ByKey)`"#,
        ];
        for shards in [four(), one()] {
            let refusal = try_start(&host, &shards, with_all_known_parts).await;
            let refusal = refusal.expect_err("they lack declarations").to_string();
            for declaration in declarations {
                assert_eq!(refusal.matches(declaration).count(), 1, "{declaration}: {refusal}");
            }

            let declared = shards
                .aggregate::<Invoice>(Sharded::ByFirstPart)
                .list(Invoice::TENANT)
                .index(EMAILS, Sharded::PerShard)
                .index(HASHES, Sharded::ByKey)
                .singleton("feed", Sharded::ByKey);
            try_start(&host, &declared, with_all_known_parts).await.expect("they start");
        }
    });
}

#[test]
fn what_only_a_handler_knows_is_refused_at_each_use() {
    /// A deed, the text that names its part, and the declaration of that part.
    type Case = (fn() -> Deed, &'static str, fn(Shards) -> Shards);
    let cases: [Case; 6] = [
        (
            || Deed::Count("all".into()),
            "a stream of `counter`",
            |shards| shards.aggregate::<Counter>(Sharded::PerShard),
        ),
        (
            || Deed::Claim("ann".into(), 1),
            "a value of `email`",
            |shards| shards.index(EMAILS, Sharded::PerShard),
        ),
        (
            || Deed::Hash("ann".into()),
            "the blind index `email`",
            |shards| shards.index(HASHES, Sharded::PerShard),
        ),
        (
            || Deed::Guard("ann".into()),
            r#"`.tag("member", Sharded::ByKey)`"#,
            |shards| shards.tag("member", Sharded::PerShard),
        ),
        (
            || Deed::Guard("ann".into()),
            "the tag `member`",
            |shards| shards.tag("mem*", Sharded::PerShard),
        ),
        (|| Deed::Remind, "a job of `club.do`", |shards| shards.sends::<Do>()),
    ];
    for (deed, text, declare) in cases {
        run(1, async |host| {
            // The reminder counts, which is not the subject here.
            let is_send = matches!(deed(), Deed::Remind);
            for shards in [four(), one()] {
                let shards = if is_send { shards.streams::<Counter>() } else { shards };

                let nodes = start(&host, shards.clone()).await;
                for _ in 0..2 {
                    assert_wrong_shard(act(&nodes[0], "1", deed()).await, text);
                }

                let nodes = start(&host, declare(shards)).await;
                act(&nodes[0], "1", deed()).await.expect("it is declared");
            }
        });
    }
}

#[test]
fn a_placed_singleton_runs_once_for_all_shards() {
    let cases = [(Sharded::ByKey, "2"), (Sharded::At("3"), "2"), (Sharded::PerShard, "5")];
    for (sharded, next_count) in cases {
        run(1, async |host| {
            let shards = four().streams::<Counter>().singleton("feed", sharded);
            let nodes = try_start(&host, &shards, with_feed).await.expect("they start");
            host.sleep(5 * MINUTE).await;
            assert_eq!(act(&nodes[0], "1", Deed::Count("1".into())).await, Ok(next_count.into()));

            if sharded == Sharded::At("3") {
                let token = nodes[3].leases("", 1).await.expect("listed").items[0].token;
                act(&nodes[0], "3", Deed::Fence("feed".into(), token)).await.expect("it is held");
                let elsewhere = act(&nodes[0], "2", Deed::Fence("feed".into(), token)).await;
                assert_wrong_shard(elsewhere, "the lease `feed` belongs to the shard `club-3`");
            }
        });
    }
}

#[tokio::test]
async fn a_declaration_that_cannot_hold_stops_the_start() {
    let nowhere = keyed(Shards::placed("club", ["eu", "us"], |_| None));
    let twice = four().streams::<Counter>().aggregate::<Counter>(Sharded::PerShard);
    for (shards, why) in [
        (nowhere.singleton("feed", Sharded::ByKey), "no shard would run the singleton `feed`"),
        (twice, "a stream of `counter` is declared in two ways"),
    ] {
        let builder = with_feed(shard(&MemoryCalls::new(), &shards, 0));
        assert_refused(Box::pin(builder.start()).await, why);
    }
}

#[test]
fn a_placed_value_has_one_owner_on_all_shards() {
    run(1, async |host| {
        // The name of a stream escapes this address twice.
        let email = "a/b%2F@example.com";
        let shards = four().index(EMAILS, Sharded::ByKey).index(HASHES, Sharded::ByKey);
        let other = ((shards.number_of(email).expect("hashed") + 1) % 4).to_string();
        let nodes = start(&host, shards).await;
        let mut owners = 0;
        for (owner, node) in (0..).zip(&nodes) {
            owners += u32::from(act(node, email, Deed::Claim(email.into(), owner)).await.is_ok());
        }
        assert_eq!(owners, 1);
        act(&nodes[0], email, Deed::Hash(email.into())).await.expect("it is the value's shard");
        for deed in [Deed::Claim(email.into(), 9), Deed::Hash(email.into())] {
            assert_wrong_shard(act(&nodes[0], &other, deed).await, "a value of the index `email`");
        }

        let nodes = start(&host, four().index(EMAILS, Sharded::ByFirstPart)).await;
        for number in 0..8 {
            let claim = || Deed::ClaimInTenant("2".into(), format!("user-{number}"));
            assert_wrong_shard(act(&nodes[0], "1", claim()).await, "`club-2`");
            act(&nodes[0], "2", claim()).await.expect("it is the tenant's shard");
        }
    });
}

#[test]
fn the_streams_of_a_tenant_stay_on_its_shard() {
    run(1, async |host| {
        let issue = |number| Deed::Issue("2".into(), number);
        let nodes = start(&host, four().aggregate::<Invoice>(Sharded::ByFirstPart)).await;
        for number in 0..20 {
            act(&nodes[0], "2", issue(number)).await.expect("it is the tenant's shard");
            assert_wrong_shard(act(&nodes[0], "1", issue(number)).await, "`club-2`");
        }
    });
}

#[test]
fn a_stream_that_is_placed_by_its_whole_key_begins_on_no_second_shard() {
    run(1, async |host| {
        let shards = four().streams::<Invoice>();
        let nodes = start(&host, shards.clone()).await;
        for number in 0..20 {
            let issue = || Deed::Issue("2".into(), number);
            let whole_key = format!("2/{number}");
            let by_tenant = act(&nodes[0], "2", issue()).await;
            assert_eq!(by_tenant.is_ok(), shards.number_of(&("2", number)) == Some(2));
            act(&nodes[0], &whole_key, issue()).await.expect("it is the invoice's shard");
        }
    });
}

#[test]
fn a_counter_at_a_fixed_key_counts_for_all_shards() {
    run(1, async |host| {
        let nodes = start(&host, four().aggregate::<Counter>(Sharded::At("3"))).await;
        for (count, node) in (1..).zip(&nodes) {
            assert_eq!(act(node, "3", Deed::Count("0".into())).await, Ok(format!("{count}")));
        }
        assert_wrong_shard(act(&nodes[0], "0", Deed::Count("0".into())).await, "`club-3`");
    });
}

#[test]
fn a_placed_tag_has_its_guards_and_its_events_on_one_shard() {
    run(1, async |host| {
        let shards = four().streams::<Counter>().tag("member", Sharded::ByKey);
        let nodes =
            try_start(&host, &shards, Builder::aggregate::<Counter>).await.expect("they start");
        for deed in [Deed::Guard, Deed::Tagged] {
            act(&nodes[0], "2", deed("2".into())).await.expect("it is the member's shard");
            assert_wrong_shard(act(&nodes[0], "1", deed("2".into())).await, "the tag `member`");
        }
    });
}

#[test]
fn a_read_of_one_stream_may_select_by_an_undeclared_tag() {
    run(1, async |host| {
        let nodes = start(&host, four().streams::<Counter>()).await;
        act(&nodes[2], "2", Deed::Tagged("1".into())).await.expect("recorded");

        let by_tag = nodes[2].events().tag(Tag::new("member", &"1"));
        let refusal = by_tag.page(10).await.expect_err("other shards may have this tag too");
        assert_eq!(refusal.code(), FaultCode::WrongShard);
        let page = by_tag.stream::<Counter>(&"2").page(10).await.expect("the stream is here");
        assert_eq!(page.events.len(), 1);
    });
}

#[test]
fn only_its_shard_grants_a_placed_lease() {
    run(1, async |host| {
        let shards = four().lease("import/*", Sharded::ByKey).lease("im*", Sharded::PerShard);
        let nodes = start(&host, shards).await;
        for (number, node) in nodes.iter().enumerate() {
            let placed = node.lease("import/2").try_acquire().await;
            let expected = if number == 2 { None } else { Some(FaultCode::WrongShard) };
            assert_eq!(placed.err().map(|fault| fault.code()), expected);
            let _held = node.lease("image").acquire().await.expect("each shard has its own");
        }

        let refusal = nodes[0].lease("printer").try_acquire().await.err();
        let refusal = refusal.expect("each shard would have a holder");
        assert!(refusal.message().contains(r#"`.lease("printer", "#), "{refusal}");
    });
}
