//! Searches by what a customer knows, and the filters of lists of sagas.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use catga::http::{Role, Routes};
use catga::prelude::*;
use catga::status::{SagaFilter, SagaScope, SearchText};
use catga::{Personal, RootKeys};
use catga_host::Host;
use catga_monitor::{Scans, find_id};
use catga_testkit::{VirtualHost, run};
use serde_json::{Value, json};

use crate::causes::encoded;
use crate::fixture::{Client, Site};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "place")]
struct Place {
    order: u64,
    cents: u64,
    then: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge")]
struct Charge {
    payment: Uuid,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice")]
struct Invoice {
    numbers: Vec<u64>,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "greet")]
struct Greet {
    name: Personal<String>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "charged", stream = Payment, key = payment)]
struct Charged {
    payment: Uuid,
}

#[derive(Clone)]
struct Payment;

#[aggregate(name = "payment")]
impl Payment {
    fn charged(_event: &Charged) -> Self {
        Self
    }
}

struct Shop;

#[service]
impl Shop {
    async fn place(&self, cmd: Place, saga: &Saga) -> Answer<()> {
        saga.send(Charge { payment: saga.id("payment") }).await?;
        let down = || ready(Answer::<()>::Err(Fault::internal("down").into()));
        match &*cmd.then {
            "sleep" => saga.sleep(100 * HOUR).await,
            "listen" => saga.next::<Charged>(&Uuid::nil()).await.map(drop)?,
            "delegate" => saga.send(Place { order: 0, cents: 0, then: "sleep".into() }).await?,
            "retry" => saga.run("ship", down).await?,
            "again" => {
                saga.run("track", || ready(Answer::<u32>::Ok(4711))).await?;
                saga.sleep(HOUR).await;
                saga.again(cmd).await?;
            }
            "fail" => down().await?,
            _ => {}
        }
        Ok(())
    }

    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<()> {
        tx.create(Charged { payment: cmd.payment })?;
        Ok(())
    }

    async fn invoice(&self, cmd: Invoice, tx: &mut Tx) -> Answer<()> {
        for number in cmd.numbers {
            tx.send(Charge { payment: Uuid::from_u128(number.into()) })
                .after(HOUR)
                .named(&("remind", number));
        }
        let name = tx.numbered_person(&7_u32).await?.encrypt(&"Zelda".to_owned())?;
        tx.send(Greet { name });
        Ok(())
    }

    async fn greet(&self, _cmd: Greet, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

/// A node with a saga of `ann` for each of the `orders`, six minutes apart. What it does is also its key.
async fn start(host: &Arc<VirtualHost>, orders: &[(u64, &str)]) -> Site {
    let root = RootKeys::parse(&"01".repeat(32)).expect("a key");
    let builder = Catga::builder().personal_data(root).service(|_| Shop);
    let site = Site::one(host, builder, Routes::new("Shop")).await;
    for &(order, then) in orders {
        let call = site.nodes[0].send(Place { order, cents: 450, then: then.into() }).key(then);
        let _answer = call.principal("ann@shop.test").deadline(Duration::from_secs(1)).await;
        host.sleep(HOUR / 10).await;
    }
    site
}

async fn find(client: &Client, id: &str) -> Value {
    client.json(&format!("/cluster/history/find?id={}", encoded(id))).await
}

fn keys(sagas: &Value) -> String {
    Vec::from_iter(sagas.as_array().expect("sagas").iter().map(|it| text(&it["key"]))).join(" ")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

#[test]
fn a_value_or_a_caller_finds_troubled_then_open_then_the_newest_sagas() {
    run(1, async |host| {
        let orders = [(450, "retry"), (2, "listen"), (1014, "a/5%"), (21014, "O-77")];
        let site = start(&host, &orders).await;
        let groups = site[0].json("/cluster/sagas?group=cause").await;
        for (ids, sagas) in [
            (&["1014", " #1014\n", "“1014”", "\"order\": 1014,", "Order #1014"][..], "a/5%"),
            (&["a/5%", "place/a%2F5%25/ann@shop.test"], "a/5%"),
            (&["77", "o-77", "place/O-77"], "O-77"),
            (&["450", "Ann", "<ann@shop.test>"], "retry listen O-77 a/5%"),
            (&["order=450", text(&groups["groups"][0]["id"])], "retry"),
            (&["101", "an", "cents", "#"], ""),
        ] {
            for id in ids {
                assert_eq!(keys(&find(&site[0], id).await["sagas"]), sagas, "{id}");
            }
        }
        let of_caller = find(&site[0], "ann").await;
        assert_eq!(of_caller["events"].as_array().map(Vec::len), Some(4));
        assert_eq!(of_caller["events"][0]["matched"], "caller: ann@shop.test");
        for (id, matched) in [("1014", "order: 1014"), ("2", "order: 2")] {
            assert_eq!(find(&site[0], id).await["sagas"][0]["matched"], matched);
        }

        let saga = site[0].json("/cluster/sagas/place/O-77?principal=ann@shop.test").await;
        let shown = text(&saga["steps"][0]["input"]["payment"]);
        let id = Uuid::try_parse(shown).expect("a UUID").to_string();
        assert_eq!(shown, id);
        for pasted in [shown, &id.to_uppercase(), &id.replace('-', "")] {
            let found = find(&site[0], pasted).await;
            assert_eq!(found["streams"][0]["stream"], format!("payment/{id}"));
            assert_eq!(keys(&found["sagas"]), "O-77");
        }
        // The saga has only the key of the stream.
        assert_eq!(keys(&find(&site[0], &format!("payment/{id}")).await["sagas"]), "O-77");
        assert_eq!(find(&site[0], &id[9..13]).await["events"], json!([]));
    });
}

#[test]
fn a_search_without_time_goes_on_and_counts_each_saga_once() {
    run(1, async |host| {
        let site = start(&host, &[(1, "a"), (2, "sleep"), (3, "c")]).await;
        let mut filter = SagaFilter::default();
        (filter.scope, filter.text) = (SagaScope::All, Some(SearchText::new("ann")));
        let (mut next, mut found, mut examined) = (Some(String::new()), Vec::new(), 0);
        while let Some(from) = next {
            let page = site.nodes[0].sagas().find(&filter, &from, 9, &|| true).await.expect("read");
            assert!(page.items.iter().all(|it| page.back_to == Some(it.summary.began)));
            found.extend(page.items.into_iter().map(|it| it.summary.key));
            (next, examined) = (page.next, examined + page.examined);
        }
        assert_eq!((&*found.join(" "), examined), ("c sleep a", 3));
    });
}

#[test]
fn sends_are_found_by_name_but_nothing_encrypted_and_nothing_by_a_viewer() {
    run(1, async |host| {
        let site = start(&host, &[]).await;
        site.nodes[0].send(Invoice { numbers: (1300..1600).collect() }).await.expect("sent");
        host.sleep(Duration::from_secs(1)).await;
        for id in ["remind/1599", "'Remind/1599'", "1599", &Uuid::from_u128(1599).to_string()] {
            assert_eq!(find(&site[0], id).await["sends"], json!(["remind/1599"]));
        }
        let first = find(&site[0], "remind").await;
        let from = encoded(text(&first["next"]));
        let last = site[0].json(&format!("/cluster/history/find?id=remind&from={from}")).await;
        let counts = [&first, &last].map(|it| it["sends"].as_array().expect("sends").len());
        assert_eq!((counts[0] + counts[1], &last["next"]), (300, &Value::Null));

        let key = keys(&find(&site[0], "greet").await["sagas"]);
        let saga = site[0].json(&format!("/cluster/sagas/greet/{key}")).await;
        for secret in ["Zelda", text(&saga["input"]["name"]["encrypted"])] {
            assert_eq!(find(&site[0], secret).await["sagas"], json!([]));
        }
        let viewer = site[0].as_role(Role::Viewer).await;
        for query in ["text=7", "outcome=reply", "since=2020-01-01", "state=all"] {
            assert_eq!(viewer.get(&format!("/cluster/sagas?{query}")).await.status, 400);
        }
    });
}

#[test]
fn lists_have_filters_and_say_what_each_saga_awaits() {
    run(1, async |host| {
        let orders = ["a", "listen", "fail", "b", "retry", "sleep", "delegate"].map(|it| (1, it));
        let site = start(&host, &orders).await;
        let list = async |query: &str| {
            site[0].json(&format!("/cluster/sagas?{query}")).await["items"].take()
        };
        for (key, awaited) in [
            ("listen", "event charged"),
            ("retry", "retry ship"),
            ("sleep", "timer sleep"),
            ("delegate", "child place"),
        ] {
            assert_eq!(list(&format!("key={key}")).await[0]["awaits"], json!([awaited]));
        }
        let (fail, sleep) = (list("outcome=Fault").await, list("key=sleep").await);
        let span = format!("since={}&until={}", text(&fail[0]["began"]), text(&sleep[0]["began"]));
        for (query, sagas) in [
            ("state=failing", "retry"),
            ("state=failing&since=1970-01-01", "retry"),
            ("outcome=reply", "b a"),
            ("outcome=fault&text=ann", "fail"),
            (&span, "retry"),
            (&format!("{span}&state=all"), "retry b fail"),
            (&format!("{span}&state=ended"), "b fail"),
            (&format!("{span}&outcome=reply"), "b"),
        ] {
            assert_eq!(keys(&list(query).await), sagas, "{query}");
        }
        for wrong in ["outcome=good", "outcome=reply&state=stuck", "since=noon"] {
            assert_eq!(site[0].get(&format!("/cluster/sagas?{wrong}")).await.status, 400);
        }
    });
}

#[test]
fn the_first_page_has_an_old_saga_by_its_key_or_by_its_stream() {
    run(1, async |host| {
        let site = start(&host, &[(1, "450")]).await;
        let saga = site[0].json("/cluster/sagas/place/450?principal=ann@shop.test").await;
        let payment = text(&saga["steps"][0]["input"]["payment"]);
        for number in 0..500 {
            site.nodes[0].send(Charge { payment: Uuid::from_u128(number) }).await.expect("paid");
        }
        // These end the page, as the time does in a long history.
        for order in 0..60 {
            site.nodes[0]
                .send(Place { order, cents: 450, then: payment.into() })
                .await
                .expect("placed");
        }
        let by_stream = find(&site[0], payment).await;
        assert!(by_stream["next"].is_string() && keys(&by_stream["sagas"]).ends_with(" 450"));

        let mut page = find(&site[0], "450").await;
        assert_eq!(page["sagas"][0]["matched"], "key: 450");
        // The key does not end the search. The later pages have all sagas with this value.
        let mut later = Vec::new();
        while let Some(from) = page["next"].as_str().map(encoded) {
            page = site[0].json(&format!("/cluster/history/find?id=450&from={from}")).await;
            later.extend(page["sagas"].as_array().expect("sagas").clone());
        }
        // The saga with the key is on the first of them, and again where the scan reaches it.
        assert_eq!(later.len(), 62);
    });
}

#[test]
fn a_saga_with_the_key_does_not_hide_an_open_saga_with_the_value() {
    run(1, async |host| {
        let site = start(&host, &[(1, "sleep"), (2, "450")]).await;
        // These end the page before its scan reaches the open saga.
        for order in 0..60 {
            site.nodes[0]
                .send(Place { order, cents: 450, then: String::new() })
                .await
                .expect("placed");
        }
        let node = site.nodes[0].clone();
        let scan =
            move |budget| async move { find_id(&node, "450", "start", Vec::new(), &budget).await };
        let found = Scans::new(host.clone()).run(scan).await.expect("it runs").expect("it is read");
        assert_eq!([&*found.sagas[0].summary.key, &*found.sagas[1].summary.key], ["450", "sleep"]);
    });
}

#[test]
fn a_match_in_an_earlier_run_does_not_hide_a_saga() {
    run(1, async |host| {
        let site = start(&host, &[(1, "again")]).await;
        host.sleep(2 * HOUR).await;
        let open = site[0].json("/cluster/sagas").await;
        let path = format!(
            "/cluster/sagas?state=all&text=4711&since={}",
            text(&open["items"][0]["began"])
        );
        assert_eq!(keys(&site[0].json(&path).await["items"]), "again");
    });
}

#[test]
fn a_long_page_ends_if_the_time_runs_out_after_its_scan() {
    run(1, async |host| {
        let site = start(&host, &[]).await;
        for order in 0..103 {
            let call = site.nodes[0].send(Place { order, cents: 0, then: "sleep".into() });
            let _answer = call.deadline(Duration::from_millis(50)).await;
        }
        let (sagas, all, asked) = (site.nodes[0].sagas(), SagaFilter::default(), AtomicU32::new(1));
        let is_spent = || asked.fetch_add(1, Relaxed) >= 103;
        let first = sagas.find(&all, "", 1000, &is_spent).await.expect("read");
        let rest =
            sagas.find(&all, &first.next.expect("more"), 1000, &|| false).await.expect("read");
        assert_eq!((first.items.len(), first.complete, rest.items.len()), (100, false, 3));
    });
}

#[test]
fn addresses_names_fields_and_prices_match_as_people_read_them() {
    for (text, input, matched) in [
        ("ann@ex.test", json!(["mary.ann@ex.test", "ann@ex.test.org"]), None),
        ("ann@ex.test", json!("mail-ann@ex.test"), Some("input: mail-ann@ex.test")),
        ("ann@ex.test", json!("To ann@ex.test."), Some("input: To ann@ex.test.")),
        ("Иван", json!(["Иванова", "Иван П"]), Some("input: Иван П")),
        ("张三", json!("VIP张三的订单"), Some("input: VIP张三的订单")),
        ("14", json!("订单14号"), Some("input: 订单14号")),
        ("Order #14", json!({"cents": 14, "order_id": 14}), Some("order_id: 14")),
        ("Order #14", json!({"orderId": 14}), Some("orderId: 14")),
        ("19.90", json!({"price": 19.9}), Some("price: 19.9")),
        ("9007199254740993", json!(9_007_199_254_740_992_u64), None),
    ] {
        assert_eq!(SearchText::new(text).match_in_json("input", &input).as_deref(), matched);
    }
}

#[test]
fn the_keys_of_maps_match_but_not_the_names_of_fields() {
    let input = json!({"order": {"sku-17": 2, "88": 1}, "line_3": "", "encrypted": "disk-9"});
    let matches = |text| SearchText::new(text).match_in_json("", &input).is_some();
    assert_eq!(["SKU-17", "88", "disk-9"].map(matches), [true; 3]);
    assert_eq!(["order", "line", "3"].map(matches), [false; 3]);
}
