//! A field that a release renames without a new version is reported.

use catga::Builder;
use catga_tests::office::*;

/// A message with this is stored as JSON.
#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Origin {
    Web { ip: std::net::IpAddr },
}

/// A release in which each message has lines with these fields.
macro_rules! release {
    ($name:ident, $($fields:tt)*) => {
        mod $name {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            #[serde(tag = "kind")]
            enum Line {
                Goods { $($fields)* },
            }

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "sold", stream = Item, key = id)]
            struct Sold { id: u64, lines: Vec<Line> }

            #[derive(Clone, Default)]
            struct Item;

            #[aggregate(name = "item")]
            impl Item {
                fn sold(&mut self, _event: &Sold) {}
            }

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "sell", reply = Vec<Line>)]
            struct Sell;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "quote", reply = Vec<Line>)]
            struct Quote;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "bill")]
            struct Bill(Vec<Line>, Origin);

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "ship")]
            struct Ship(Vec<Line>);

            fn lines() -> Vec<Line> {
                serde_json::from_str(LINES).expect("lines")
            }

            struct Shop;

            #[service]
            impl Shop {
                async fn sell(&self, _cmd: Sell, tx: &mut Tx) -> Answer<Vec<Line>> {
                    tx.open::<Item>(&1).await?.emit(Sold { id: 1, lines: lines() })?;
                    tx.send(Bill(lines(), Origin::Web { ip: [127, 0, 0, 1].into() })).after(HOUR);
                    tx.send(Ship(lines()));
                    Ok(lines())
                }

                async fn quote(&self, _cmd: Quote) -> Answer<Vec<Line>> {
                    Ok(lines())
                }

                async fn bill(&self, _cmd: Bill) -> Answer<()> {
                    Ok(())
                }

                async fn ship(&self, _cmd: Ship, saga: &Saga) -> Answer<()> {
                    saga.send(Quote).await?;
                    saga.next::<Sold>(&2).await?;
                    Ok(())
                }
            }

            pub(super) async fn findings(builder: Builder) -> Vec<String> {
                let node = builder.data_dir("/data").service(|_| Shop).start().await;
                let node = node.expect("it starts");
                node.send(Sell).key("k").await.expect("sold");
                node.send(Sell).await.expect("sold");
                node.host().sleep(SECOND).await;
                let findings = node.health().degraded;
                node.shutdown().await;
                findings
            }
        }
    };
}

const LINES: &str = r#"[{"kind": "Goods"}, {"kind": "Goods", "discount": 30, "tax": 7}]"#;

release!(first, discount: Option<u64>, tax: Option<u64>);
release!(renamed, #[serde(skip_serializing_if = "Option::is_none")] rebate: Option<u64>, tax: Option<u64>);
release!(aliased_and_removed, #[serde(alias = "discount")] rebate: Option<u64>);

fn after_first(next: impl AsyncFn(Builder) -> Vec<String>) -> Vec<String> {
    run(1, async |host| {
        let builder = || Catga::builder().host(host.clone());
        assert_eq!(first::findings(builder()).await, [""; 0]);
        host.power_cut().await;
        next(builder()).await
    })
}

#[test]
fn a_renamed_field_is_reported_in_events_commands_and_replies() {
    let found = after_first(renamed::findings);
    for name in ["`sold`", "`bill`", "`ship`", "`quote`", "`sell`"] {
        let names = |it: &String| [name, "`discount`", "`rebate`"].iter().all(|x| it.contains(x));
        assert!(found.iter().any(names), "{name}: {found:#?}");
    }
}

#[test]
fn an_alias_and_a_removed_field_are_not_reported() {
    assert_eq!(after_first(aliased_and_removed::findings), [""; 0]);
}

thread_local! {
    /// How many prices were decoded.
    static DECODED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

fn counted<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    DECODED.set(DECODED.get() + 1);
    u64::deserialize(from)
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Price {
    #[serde(deserialize_with = "counted")]
    cents: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct NotedPrice {
    cents: u64,
    note: u64,
}

type Prices<T> = Option<std::collections::BTreeMap<String, T>>;

const PRICES: usize = 200;

#[expect(clippy::unnecessary_wraps, reason = "the default of a field")]
fn prices() -> Prices<NotedPrice> {
    Some((0..PRICES).map(|it| (it.to_string(), NotedPrice::default())).collect())
}

release!(noted, #[serde(default = "prices")] prices: Prices<NotedPrice>);
release!(unnoted, prices: Prices<Price>);

#[test]
fn a_map_of_structs_is_not_decoded_again_for_each_of_them() {
    run(1, async |host| {
        noted::findings(Catga::builder().host(host.clone())).await;
        host.power_cut().await;
        assert_eq!(unnoted::findings(Catga::builder().host(host)).await, [""; 0]);
        assert!(DECODED.get() < 2 * PRICES * PRICES, "{}", DECODED.get());
    });
}

/// A release whose saga gets a rejection with this field from a command and from a child.
macro_rules! rejecting {
    ($field:ident) => {{
        #[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
        enum Stock {
            #[error("short")]
            Short { $field: Option<u32> },
        }

        #[derive(Command, Serialize, Deserialize)]
        #[command(name = "take", error = Stock)]
        struct Take;

        #[derive(Command, Serialize, Deserialize)]
        #[command(name = "order", error = Stock)]
        struct Order;

        struct Store;

        #[service]
        impl Store {
            async fn take(&self, _cmd: Take) -> Answer<(), Stock> {
                Err(Stock::Short { $field: Some(7) }.into())
            }

            async fn order(&self, _cmd: Order, saga: &Saga) -> Answer<(), Stock> {
                saga.send(Take).await
            }
        }

        let function = function!(|saga, _, _| {
            _ = join(saga.send(Take), saga.send(Order)).await;
            saga.sleep(HOUR).await;
            ok("")
        });
        (function, |builder: Builder| builder.service(|_| Store))
    }};
}

#[test]
fn a_renamed_field_in_the_rejection_of_a_command_or_a_child_is_reported() {
    run(1, async |host| {
        let (former, new) = (rejecting!(left), rejecting!(available));
        let mut app = TestApp::start_with(&host, former.0, former.1).await;
        app.begin().await;
        app.release(former.0).await;
        assert!(!app.finds("field-in-doubt"));
        app.configure = new.1;
        app.release(new.0).await;
        app.assert_warns("a stored rejection of `take`").await;
        app.assert_warns("a stored rejection of `order`").await;
    });
}
