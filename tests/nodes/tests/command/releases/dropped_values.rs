//! A release meets a value that its types would drop, outside of a plain field of a loaded event.

use std::collections::BTreeSet;
use std::time::Duration;

use catga::applications::{Export, Import, MemoryCalls};
use catga::history::At;
use catga::prelude::*;
use catga::{Builder, FaultCode, Personal, RootKeys};
use catga_host::Host;
use serde::de::DeserializeOwned;
use serde_json::json;

fn made<T: DeserializeOwned>(value: serde_json::Value) -> T {
    serde_json::from_value(value).expect("it has the fields of each release")
}

macro_rules! release {
    ($name:ident, $retired:tt, $address:tt, $noted:tt) => {
        #[allow(dead_code, reason = "each test uses other parts")]
        mod $name {
            use super::*;

            #[derive(Serialize, Deserialize)]
            struct Address $address

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "parcel.addressed", stream = Parcel, key = id, retired = $retired)]
            struct Addressed { id: u32, to: Personal<Address> }

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "parcel.noted", stream = Parcel, key = id, retired = $retired)]
            pub(super) struct Noted $noted

            #[derive(Clone, Default)]
            pub(super) struct Parcel(Option<Personal<Address>>);

            #[aggregate(name = "parcel")]
            impl Parcel {
                fn addressed(&mut self, event: &Addressed) { self.0 = Some(event.to.clone()); }
                fn noted(&mut self, _event: &Noted) {}
            }

            /// Has the parcel and the floor.
            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "parcel.label")]
            pub(super) struct Label(pub(super) u32, pub(super) Option<u8>);

            /// Replies with the street.
            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "parcel.deliver", reply = Option<String>)]
            pub(super) struct Deliver(pub(super) u32);

            struct Post;

            #[service]
            impl Post {
                async fn label(&self, cmd: Label, tx: &mut Tx) -> Answer<()> {
                    let address: Address = made(json!({ "street": "Main", "floor": cmd.1 }));
                    let to = tx.person("ann").await?.encrypt(&address)?;
                    tx.open::<Parcel>(&cmd.0).await?.emit(Addressed { id: cmd.0, to })?;
                    Ok(())
                }

                async fn deliver(&self, cmd: Deliver, tx: &mut Tx) -> Answer<Option<String>> {
                    let to = tx.open::<Parcel>(&cmd.0).await?.state().and_then(|parcel| parcel.0.clone());
                    let Some(to) = to else { return Ok(None) };
                    Ok(Some(tx.person("ann").await?.decrypt(&to)?.street))
                }
            }

            pub(super) async fn street(node: &Node, parcel: u32) -> Result<String, Fault> {
                let page = node.events().stream::<Parcel>(&parcel).page(1).await?;
                let event: Addressed = page.events[0].decode().expect("its own fields are known");
                Ok(node.people().decrypt(&event.to).await?.expect("not erased").street)
            }

            pub(super) async fn note(node: &Node, id: u32, stops: &[u8]) {
                let noted: Noted = made(json!({ "id": id, "stops": stops, "is_fragile": false }));
                node.publish(noted).await.expect("recorded");
            }

            pub(super) fn importer(calls: &MemoryCalls) -> Builder {
                let import = Import::new("post", calls.of("shop")).events::<(Noted,)>();
                Catga::builder().types_of_module(module_path!()).import(import)
            }

            pub(super) fn builder() -> Builder {
                let keys = RootKeys::parse(&"1".repeat(64)).expect("a key");
                Catga::builder().types_of_module(module_path!()).personal_data(keys).service(|_| Post)
            }
        }
    };
}

release!(first, [], { street: String }, { id: u32, stops: Vec<u8> });
release!(grown, [], { street: String, floor: Option<u8> }, { id: u32, stops: Vec<u8>, #[serde(default)] is_fragile: bool });
release!(retired, ["to.floor", "is_fragile"], { street: String }, { id: u32, stops: Vec<u8> });
release!(with_set, [], { street: String }, { id: u32, stops: BTreeSet<u8> });
release!(merging, ["stops"], { street: String }, { id: u32, stops: BTreeSet<u8> });

/// Runs `test` with a function that starts a release on one data directory.
macro_rules! on_one_journal {
    (|$start:ident| $test:block) => {
        catga_testkit::run(1, async |host| {
            let $start = |builder: Builder| builder.host(host.clone()).data_dir("/data").start();
            $test
        })
    };
}

fn code<T, E>(answer: Result<T, Failure<E>>) -> Option<FaultCode> {
    match answer {
        Err(Failure::Fault(fault)) => Some(fault.code()),
        _ => None,
    }
}

#[test]
fn a_former_release_decrypts_no_value_in_part() {
    on_one_journal!(|start| {
        let node = start(first::builder()).await.expect("it starts");
        node.send(first::Label(1, None)).await.expect("labelled");
        node.shutdown().await;
        let node = start(grown::builder()).await.expect("it starts");
        node.send(grown::Label(2, None)).await.expect("labelled");
        node.send(grown::Label(3, Some(4))).await.expect("labelled");
        node.shutdown().await;

        let node = start(first::builder()).await.expect("a rollback starts");
        assert_eq!(first::street(&node, 2).await.as_deref(), Ok("Main"));
        assert_eq!(code(node.send(first::Deliver(2)).await), None);
        let fault = first::street(&node, 3).await.expect_err("it has a floor");
        assert!(fault.message().contains("`floor`"), "{fault}");
        assert_eq!(code(node.send(first::Deliver(3)).await), Some(FaultCode::UpgradePending));
        node.shutdown().await;

        let node = start(retired::builder()).await.expect("it starts");
        assert_eq!(retired::street(&node, 3).await.as_deref(), Ok("Main"));
    });
}

#[test]
fn a_false_in_a_new_field_blocks_each_read_and_the_health_names_the_way_out() {
    on_one_journal!(|start| {
        let node = start(first::builder()).await.expect("it starts");
        first::note(&node, 1, &[]).await;
        node.shutdown().await;
        let node = start(grown::builder()).await.expect("it starts");
        grown::note(&node, 2, &[]).await;
        node.shutdown().await;

        let remedy = r#"add `retired = ["is_fragile"]`"#;
        let node = start(first::builder()).await.expect("a rollback starts");
        let events = node.events().page(100).await.expect("a page").events;
        let noted: Vec<_> = events.iter().filter(|event| event.is::<first::Noted>()).collect();
        assert!(noted[0].decode::<first::Noted>().is_ok());
        let error = noted[1].decode::<first::Noted>().map(drop).expect_err("it has a value");
        assert!(error.to_string().contains(remedy), "{error}");
        assert!(node.state::<first::Parcel>(&1_u32).at(At::Latest).await.is_ok());
        assert!(node.state::<first::Parcel>(&2_u32).at(At::Latest).await.is_err());

        assert_eq!(node.health().degraded, [""; 0]);
        assert_eq!(code(node.send(first::Deliver(2)).await), Some(FaultCode::UpgradePending));
        assert!(node.health().degraded.concat().contains(remedy), "{:?}", node.health());
        node.shutdown().await;

        let node = start(retired::builder()).await.expect("it starts");
        assert_eq!(code(node.send(retired::Deliver(2)).await), None);
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn the_copy_stops_before_a_value_that_the_importer_would_drop() {
    catga_testkit::run(1, async |host| {
        let start = |builder: Builder, dir: &str| builder.host(host.clone()).data_dir(dir).start();
        let calls = MemoryCalls::new();
        let export =
            Export::new().events::<(grown::Noted,)>().caller("shop").over(calls.of("post"));
        let post = start(grown::builder().export(export), "/post").await.expect("it starts");
        grown::note(&post, 1, &[]).await;
        let copies = async |shop: &Node| {
            shop.events().named("parcel.noted").page(9).await.expect("a page").events.len()
        };

        let shop = start(first::importer(&calls), "/shop").await.expect("it starts");
        host.sleep(Duration::from_secs(300)).await;
        assert!(shop.health().degraded.concat().contains("`is_fragile`"), "{:?}", shop.health());
        assert_eq!(copies(&shop).await, 0);
        shop.shutdown().await;

        let shop = start(retired::importer(&calls), "/shop").await.expect("it starts");
        host.sleep(Duration::from_secs(10)).await;
        assert_eq!(copies(&shop).await, 1);
    });
}

#[test]
fn a_set_in_place_of_a_list_is_refused_unless_the_duplicates_are_retired() {
    on_one_journal!(|start| {
        let node = start(first::builder()).await.expect("it starts");
        first::note(&node, 1, &[7, 7]).await;
        node.shutdown().await;
        let error = start(with_set::builder()).await.map(drop).expect_err("refused");
        assert!(error.to_string().contains("`stops`"), "{error}");
        let node = start(merging::builder()).await.expect("it starts");
        assert_eq!(code(node.send(merging::Deliver(1)).await), None);
    });
}

#[test]
fn a_rollback_to_a_set_drops_no_duplicates() {
    on_one_journal!(|start| {
        let node = start(with_set::builder()).await.expect("it starts");
        with_set::note(&node, 1, &[7]).await;
        node.shutdown().await;
        let node = start(first::builder()).await.expect("a list reads a set");
        first::note(&node, 1, &[7, 8]).await;
        first::note(&node, 2, &[7, 7]).await;
        node.shutdown().await;

        let node = start(with_set::builder()).await.expect("a rollback starts");
        assert_eq!(code(node.send(with_set::Deliver(1)).await), None);
        assert_eq!(code(node.send(with_set::Deliver(2)).await), Some(FaultCode::UpgradePending));
    });
}
