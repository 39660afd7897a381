//! Ordinary refactorings, each released on stored data and rolled back. Each gives the right answers, or is refused with
//! a remedy, and the release with that remedy gives the right answers.

#[macro_use]
mod wallets;

use catga::prelude::*;
use catga::{Builder, FaultCode};

use self::wallets::{Fill, first};

release!(rust_names; fields {
    #[serde(rename = "owner")] holder: u32, cents: u64, #[serde(rename = "bonus")] extra: Option<u64>, via: Via
}; event { name = "wallet.filled", stream = Wallet, key = holder });
release!(reordered; fields { via: Via, bonus: Option<u64>, cents: u64, owner: u32 });
release!(unset_field; fields { owner: u32, cents: u64, bonus: Option<u64>, via: Via, note: Option<String> });
release!(set_field; fields { owner: u32, cents: u64, bonus: Option<u64>, via: Via, #[serde(default)] tip: u64 });
release!(required_field; fields { owner: u32, cents: u64, bonus: Option<u64>, via: Via, tip: u64 });
release!(renamed_field; fields { owner: u32, cents: u64, extra: Option<u64>, via: Via });
release!(renamed_required; fields { owner: u32, total: u64, bonus: Option<u64>, via: Via });
release!(aliased; fields { owner: u32, cents: u64, #[serde(alias = "bonus")] extra: Option<u64>, via: Via });
release!(removed_field; fields { owner: u32, cents: u64, bonus: Option<u64> });
release!(retired_field; fields { owner: u32, cents: u64, bonus: Option<u64> };
    event { name = "wallet.filled", stream = Wallet, key = owner, retired = ["via"] });
release!(wider_key; fields { owner: u64, cents: u64, bonus: Option<u64>, via: Via });
release!(other_type; fields { owner: u32, cents: String, bonus: Option<u64>, via: Via });
release!(new_version; fields { owner: u32, total: u64 };
    event { name = "wallet.filled", version = 2, stream = Wallet, key = owner, past = FilledV1 };
    items { past_filled!(); });
release!(version_alone; fields { owner: u32, total: u64 };
    event { name = "wallet.filled", version = 2, stream = Wallet, key = owner });
release!(past_of_later_version; fields { owner: u32, cents: u64, bonus: Option<u64>, via: Via };
event { name = "wallet.filled", version = 3, stream = Wallet, key = owner, past = FilledV2 };
items {
    #[derive(catga::Past, Deserialize)]
    #[past(name = "wallet.filled", version = 2)]
    struct FilledV2 { owner: u32, total: u64 }

    impl From<FilledV2> for Filled {
        fn from(past: FilledV2) -> Self {
            Self { owner: past.owner, cents: past.total, bonus: None, via: Via::Card }
        }
    }
});
release!(new_variant; via { Card, Cash, Voucher });
release!(catch_all; via { Cash, #[serde(other)] Other });
release!(renamed_variant; via { Credit, Cash });
release!(kept_variant; via { #[serde(rename = "Card")] Credit, Cash });
release!(renamed_event; event { name = "wallet.topped-up", stream = Wallet, key = owner });
release!(past_name; fields { owner: u32, total: u64 };
    event { name = "wallet.topped-up", stream = Wallet, key = owner, past = FilledV1 };
    items { past_filled!(); });
release!(new_tag; event { name = "wallet.filled", stream = Wallet, key = owner, tag = cents });
release!(other_key; event { name = "wallet.filled", stream = Wallet, key = cents });
release!(renamed_aggregate; aggregate { "purse" });
release!(new_event; items {
    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "wallet.thawed", stream = Wallet, key = owner)]
    struct Thawed { owner: u32 }
}; folds { fn frozen(&mut self, _event: &Frozen) {} fn thawed(&mut self, _event: &Thawed) {} });
release!(removed_fold; folds {});
release!(removed_event; folds {}; frozen {});
release!(retired_event; folds {}; frozen {}; builder { .retired_event("wallet.frozen") });
release!(removed_aggregate; coupon {});
release!(renamed_module; coupon { coupon!("voucher", "voucher.issued"); });
release!(retired_aggregate; coupon { coupon!("voucher", "voucher.issued"); }; builder { .retired_aggregate("coupon") });
release!(required_in_reply; reply { cents: u64, currency: Option<String>, fills: u32 });
release!(default_in_reply; reply { cents: u64, currency: Option<String>, #[serde(default)] fills: u32 });
release!(dropped_in_reply; reply { cents: u64 });
release!(optional_in_reply; reply { cents: u64, currency: Option<String>, unit: Option<String> });
release!(renamed_in_reply; reply { cents: u64, unit: Option<String> });
release!(renamed_required_in_reply; reply { #[serde(rename = "total")] cents: u64, currency: Option<String> });
release!(retired_in_reply; reply { cents: u64, unit: Option<String> }; command { retired_reply = ["currency"] });
release!(past_reply; reply { cents: u64, fills: u32 }; command { version = 2, past_reply = BalanceV1 }; items {
    #[derive(catga::Past, Deserialize)]
    #[past(name = "wallet.fill", version = 1)]
    struct BalanceV1 { cents: u64 }

    impl From<BalanceV1> for Balance {
        fn from(past: BalanceV1) -> Self {
            Self { cents: past.cents, fills: 1 }
        }
    }
});
release!(unused_rejection_removed; rejections { #[error("no owner")] NoOwner });
release!(rejection_with_field; rejections { #[error("no owner")] NoOwner { owner: u32 }, #[error("full")] Full });

/// What a release does on the data of the first one, whose wallet has 550 cents.
#[derive(Clone, Copy, Debug)]
enum Expected {
    /// Its start is refused with these words.
    Refused(&'static str),
    /// The next fill gives this balance. After a rollback, the first release goes on from there.
    Runs(u64),
    /// The next fill gives this balance. After a rollback, the first release does not load that wallet.
    RunsForward(u64),
}

use Expected::{Refused, Runs, RunsForward};

struct Case {
    name: &'static str,
    builder: fn() -> Builder,
    fill: Fill,
    expected: Expected,
}

macro_rules! cases {
    ($($name:ident: $expected:expr,)*) => {
        $(#[test]
        fn $name() {
            check(&Case { name: stringify!($name), builder: $name::builder, fill: $name::fill, expected: $expected });
        })*
    };
}

cases! {
    rust_names: Runs(1100),
    reordered: Runs(1100),
    unset_field: Runs(1100),
    set_field: RunsForward(1105),
    required_field: Refused("the field `tip`, which this release requires; give it `#[serde(default)]`"),
    renamed_field: Refused("to `extra`, keep its stored name with `#[serde(rename = \"bonus\")]`"),
    renamed_required: Refused("to `total`, keep its stored name with `#[serde(rename = \"cents\")]`"),
    aliased: RunsForward(1100),
    removed_field: Refused("add `#[event(retired = [\"via\"])]`"),
    retired_field: RunsForward(1100),
    wider_key: Runs(1100),
    other_type: Refused("`#[past(name = \"wallet.filled\", version = 1)]` as its `past`"),
    new_version: RunsForward(1100),
    version_alone: Refused("the stored events `wallet.filled` version 1 have the field `cents`"),
    past_of_later_version: RunsForward(1100),
    new_variant: Runs(1100),
    renamed_variant: Refused("keep its stored name with `#[serde(rename = \"Card\")]`"),
    catch_all: Refused("the variant `via.Card`"),
    kept_variant: Runs(1100),
    renamed_event: Refused("`#[past(name = \"wallet.filled\", version = 1)]` as a `past`"),
    past_name: RunsForward(1100),
    new_tag: Runs(1100),
    other_key: Refused("have the key (owner)"),
    renamed_aggregate: Refused("keep the stored name with `#[aggregate(name = \"wallet\")]`"),
    new_event: Runs(1100),
    removed_fold: Refused("keep the method, whose body may be empty"),
    removed_event: Refused("`.retired_event(\"wallet.frozen\")`"),
    retired_event: Runs(1100),
    removed_aggregate: Runs(1100),
    renamed_module: Refused("`.retired_aggregate(\"coupon\")`"),
    retired_aggregate: Runs(1100),
    required_in_reply: Refused("the stored replies of `wallet.fill` version 1 may lack the field `fills`"),
    default_in_reply: Runs(1100),
    dropped_in_reply: Runs(1100),
    optional_in_reply: Runs(1100),
    renamed_in_reply: Refused("add `#[command(retired_reply = [\"currency\"])]`"),
    renamed_required_in_reply: Refused("to `total`, keep its stored name with `#[serde(rename = \"cents\")]`"),
    retired_in_reply: Runs(1100),
    past_reply: Runs(1100),
    unused_rejection_removed: Runs(1100),
    rejection_with_field: Refused("the stored rejections of `wallet.fill`"),
}

fn check(case: &Case) {
    let Case { name, builder, fill, expected } = *case;
    catga_testkit::run(1, async |host| {
        let start =
            |builder: fn() -> Builder| builder().host(host.clone()).data_dir("/data").start();
        let node = start(first::builder).await.expect("the first release starts");
        wallets::store_data(&node).await;
        node.shutdown().await;

        let after_rollback = match (start(builder).await, expected) {
            (Err(error), Refused(words)) => {
                assert!(error.to_string().contains(words), "{name}: {error}");
                Some(1100)
            }
            (Ok(node), Runs(balance) | RunsForward(balance)) => {
                assert_eq!(fill(&node, 1, "first").await, Ok(550), "{name}: a retry");
                assert_eq!(fill(&node, 1, "second").await, Ok(balance), "{name}");
                assert_eq!(node.health().degraded, [""; 0], "{name}");
                node.shutdown().await;
                matches!(expected, Runs(_)).then_some(balance + 550)
            }
            (started, _) => panic!("{name}: {:?}, and not {expected:?}", started.map(drop)),
        };

        let node = start(first::builder).await.expect("a rollback starts");
        assert_eq!(
            first::fill(&node, 1, "third").await.ok(),
            after_rollback,
            "{name}: rolled back"
        );
    });
}

#[test]
fn names_without_data_change_freely() {
    catga_testkit::run(1, async |host| {
        let start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
        let node = start(first::builder()).await.expect("it starts");
        node.publish(first::Issued { code: 1 }).await.expect("recorded");
        node.shutdown().await;
        for builder in
            [renamed_field::builder, renamed_aggregate::builder, required_in_reply::builder]
        {
            start(builder()).await.expect("it starts").shutdown().await;
        }
    });
}

#[test]
fn a_refused_release_writes_nothing() {
    catga_testkit::run(1, async |host| {
        let start = |builder: Builder, dir: &str| builder.host(host.clone()).data_dir(dir).start();
        let mut offsets = Vec::new();
        for dir in ["/refused", "/control"] {
            let node = start(first::builder(), dir).await.expect("it starts");
            wallets::store_data(&node).await;
            node.shutdown().await;
            if dir == "/refused" {
                start(renamed_field::builder(), dir).await.map(drop).expect_err("refused");
            }
            offsets.push(start(first::builder(), dir).await.expect("it starts").position().offset);
        }
        assert_eq!(offsets[0], offsets[1]);
    });
}

#[test]
fn a_former_release_drops_no_value_of_a_retried_reply() {
    catga_testkit::run(1, async |host| {
        let start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
        let node = start(first::builder()).await.expect("it starts");
        wallets::store_data(&node).await;
        node.shutdown().await;
        let node = start(retired_in_reply::builder()).await.expect("it starts");
        assert_eq!(retired_in_reply::fill(&node, 3, "later").await, Ok(550));
        node.shutdown().await;

        let node = start(first::builder()).await.expect("it starts");
        assert_eq!(first::fill(&node, 3, "later").await, Err(Some(FaultCode::UpgradePending)));
        assert_eq!(first::fill(&node, 1, "first").await, Ok(550));
    });
}

#[test]
fn a_reply_may_lose_a_field_in_another_release_than_it_gains_one() {
    let between: [(fn() -> Builder, Fill); 2] = [
        (optional_in_reply::builder, optional_in_reply::fill),
        (dropped_in_reply::builder, dropped_in_reply::fill),
    ];
    for (builder, fill) in between {
        catga_testkit::run(1, async |host| {
            let start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
            let node = start(first::builder()).await.expect("it starts");
            wallets::store_data(&node).await;
            node.shutdown().await;
            let node = start(builder()).await.expect("it starts");
            assert_eq!(fill(&node, 1, "second").await, Ok(1100));
            node.shutdown().await;

            let node = start(renamed_in_reply::builder()).await.expect("it is no rename");
            assert_eq!(renamed_in_reply::fill(&node, 1, "first").await, Ok(550));
            assert_eq!(renamed_in_reply::fill(&node, 1, "second").await, Ok(1100));
        });
    }
}

#[test]
fn an_event_that_is_published_encoded_has_an_entry() {
    catga_testkit::run(1, async |host| {
        let start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
        let node = start(first::builder()).await.expect("it starts");
        let (event, _) =
            catga_vocabulary::new_event(&wallets::filled::<first::Filled>(1)).expect("encoded");
        node.publish_encoded(event).await.expect("recorded");
        node.shutdown().await;
        start(renamed_field::builder()).await.map(drop).expect_err("refused");
    });
}

struct Mails(std::sync::Arc<std::sync::Mutex<Vec<u32>>>);

#[service]
impl Mails {
    #[subscriber(name = "mails", each = "node", from = "start")]
    async fn filled(&self, event: &first::Filled) -> Result<(), Fault> {
        self.0.lock().expect("not poisoned").push(event.owner);
        Ok(())
    }
}

#[test]
fn an_older_node_reads_no_event_of_a_newer_one_in_part() {
    catga_testkit::run(1, async |host| {
        let cluster = catga_tests::TestCluster::on_server(&host, 1, 2);
        let mailed = std::sync::Arc::default();
        let mails = Mails(std::sync::Arc::clone(&mailed));
        let older = cluster.start(0, first::builder().service(|_| mails)).await;
        let newer = cluster.start(1, set_field::builder()).await;
        assert_eq!(first::fill(&older, 1, "a").await, Ok(550));
        assert_eq!(first::fill(&older, 2, "b").await, Ok(550));

        let with_tip: set_field::Filled = wallets::filled(1);
        newer.publish(with_tip).await.expect("recorded");
        assert_eq!(first::fill(&older, 1, "c").await, Err(Some(FaultCode::UpgradePending)));
        assert_eq!(first::fill(&older, 2, "d").await, Ok(1100));

        let waits =
            || older.health().degraded.iter().any(|finding| finding.contains("a value in `tip`"));
        cluster.wait_until("the subscriber waits", waits).await;
        assert_eq!(*mailed.lock().expect("not poisoned"), [1, 2]);
    });
}

#[test]
fn a_node_that_joins_is_refused_too() {
    catga_testkit::run(1, async |host| {
        let cluster = catga_tests::TestCluster::on_server(&host, 1, 2);
        let older = cluster.start(0, first::builder()).await;
        wallets::store_data(&older).await;
        let started = cluster.try_start(1, renamed_field::builder()).await;
        let error = started.map(drop).expect_err("refused");
        assert!(error.to_string().contains("`bonus`"), "{error}");
    });
}

#[test]
fn another_program_on_the_journal_is_no_release_of_this_one() {
    catga_testkit::run(1, async |host| {
        let start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
        let node = start(first::builder()).await.expect("it starts");
        wallets::store_data(&node).await;
        node.shutdown().await;
        let other =
            Catga::builder().types_of_module("none").aggregate::<catga_tests::office::Book>();
        start(other).await.expect("it starts").shutdown().await;
        start(renamed_module::builder())
            .await
            .map(drop)
            .expect_err("it is still compared with the first");
    });
}

/// `GOLDEN_CATALOG=DIR` writes the directory.
#[tokio::test]
async fn the_catalog_of_an_earlier_build_is_read() {
    let start = |builder: Builder, dir: &std::path::Path| {
        builder.name("wallets").data_dir(catga::DataDir::new(dir).segment_bytes(4096)).start()
    };
    if let Some(dir) = std::env::var_os("GOLDEN_CATALOG") {
        let node = start(first::builder(), dir.as_ref()).await.expect("it starts");
        wallets::store_data(&node).await;
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let golden = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/catalog");
    catga_tests::copy_dir(&golden, dir.path());

    let refused = [
        renamed_field::builder,
        other_key::builder,
        removed_fold::builder,
        renamed_module::builder,
    ];
    for builder in refused.into_iter().chain([rejection_with_field::builder as fn() -> Builder]) {
        let error = start(builder(), dir.path()).await.map(drop).expect_err("refused");
        assert!(matches!(error.faults()[0], catga::errors::StartFault::Release { .. }), "{error}");
    }
    let node = start(reordered::builder(), dir.path()).await.expect("it starts");
    assert_eq!(reordered::fill(&node, 1, "second").await, Ok(1100));
    node.shutdown().await;
}

/// Has the event `bell.rung` of the directory `renamed-subscribers`, which has no catalog.
macro_rules! bells {
    ($name:ident, $field:ident) => {
        mod $name {
            use catga::prelude::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "bell.rung", stream = Bell, key = $field)]
            struct Rung {
                $field: u64,
            }

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "bell.cast", stream = Bell, key = $field)]
            struct Cast {
                $field: u64,
            }

            struct Bell;

            impl catga::Stream for Bell {
                const CATEGORY: &'static str = "bell";
            }

            pub(super) fn builder() -> catga::Builder {
                Catga::builder().name("bells").types_of_module(module_path!())
            }
        }
    };
}

bells!(numbered, number);
bells!(identified, id);

#[tokio::test]
async fn a_journal_without_a_catalog_adopts_the_types_that_have_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let golden =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/renamed-subscribers");
    catga_tests::copy_dir(&golden, dir.path());
    numbered::builder().data_dir(dir.path()).start().await.expect("it starts").shutdown().await;
    let error =
        identified::builder().data_dir(dir.path()).start().await.map(drop).expect_err("refused");
    let error = error.to_string();
    assert!(error.contains("`bell.rung`") && !error.contains("`bell.cast`"), "{error}");
}

/// Has moved the event `bell.rung` to another aggregate, with a higher version.
macro_rules! chimes {
    ($name:ident $($options:tt)*) => {
        mod $name {
            use catga::prelude::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "bell.rung", version = 2, stream = Chime, key = number $($options)*)]
            struct Rung {
                number: u64,
            }

            #[derive(Clone, Default)]
            struct Chime;

            #[aggregate(name = "chime")]
            impl Chime {
                fn rung(&mut self, _event: &Rung) {}
            }

            pub(super) fn builder() -> catga::Builder {
                Catga::builder().name("bells").types_of_module(module_path!()).aggregate::<Chime>()
            }
        }
    };
}

chimes!(without_past_stream);
chimes!(with_past_stream, past_stream = "bell");

#[tokio::test]
async fn a_journal_without_a_catalog_refuses_a_release_that_would_skip_moved_events() {
    let dir = tempfile::tempdir().expect("a directory");
    let golden =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/renamed-subscribers");
    catga_tests::copy_dir(&golden, dir.path());
    let start = |builder: Builder| builder.data_dir(dir.path()).start();
    let error = start(without_past_stream::builder()).await.map(drop).expect_err("refused");
    assert!(error.to_string().contains("add `past_stream = \"bell\"`"), "{error}");
    start(with_past_stream::builder()).await.expect("it starts").shutdown().await;
}
