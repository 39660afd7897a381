//! A search for an old saga looks at few of the newer ones.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use catga::http::Routes;
use catga::prelude::*;
use catga::status::{FoundSagas, SagaFilter, SagaScope, SagaState, SearchText};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use futures_util::future::join_all;

use crate::fixture::Site;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "place", reply = String)]
struct Place {
    order: u64,
    note: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "place.again")]
struct PlaceAgain;

struct Shop;

#[service]
impl Shop {
    async fn place(&self, cmd: Place, saga: &Saga) -> Answer<String> {
        saga.run("charge", || ready(Answer::<String>::Ok(format!("pay{}", cmd.order)))).await?;
        Ok(format!("receipt{}", cmd.order))
    }

    async fn place_again(&self, _cmd: PlaceAgain, _saga: &Saga) -> Answer<()> {
        Ok(())
    }
}

fn shop() -> catga::Builder {
    Catga::builder().service(|_| Shop)
}

/// A node with the ended orders from 1 to `count`, whose keys are `k1` and so on. The first three are the oldest.
async fn with_orders(host: &Arc<VirtualHost>, count: u64, note: &str) -> Site {
    let site = Site::one(host, shop(), Routes::new("Shop")).await;
    let place = async |order: u64| {
        let call = site.nodes[0].send(Place { order, note: note.to_owned() });
        call.key(format!("k{order}")).principal(format!("c{order}")).await.expect("it is placed");
    };
    for order in 1..=3 {
        place(order).await;
    }
    for orders in Vec::from_iter(4..=count).chunks(50) {
        join_all(orders.iter().copied().map(&place)).await;
    }
    host.sleep(Duration::from_secs(2)).await;
    site
}

/// Stops the node, which makes a checkpoint, and starts it with `builder`.
async fn restart(host: &VirtualHost, site: &mut Site, builder: catga::Builder) {
    site.nodes[0].shutdown().await;
    site.start_again(0, builder, Routes::new("Shop")).await;
    host.sleep(Duration::from_secs(2)).await;
}

async fn find(site: &Site, filter: &SagaFilter, from: &str, limit: usize) -> FoundSagas {
    site.nodes[0].sagas().find(filter, from, limit, &|| false).await.expect("it is read")
}

fn keys(page: &FoundSagas) -> Vec<&str> {
    page.items.iter().map(|saga| &*saga.summary.key).collect()
}

fn ended_with_key(key: &str) -> SagaFilter {
    let mut filter = SagaFilter::default();
    filter.state = Some(SagaState::Ended);
    filter.key = key.to_owned();
    filter
}

#[test]
fn a_key_reads_only_its_own_sagas_also_after_their_command_is_removed() {
    run(1, async |host| {
        let mut site = with_orders(&host, 300, "").await;
        site.nodes[0].send(PlaceAgain).key("k3").await.expect("it is placed");
        host.sleep(Duration::from_secs(1)).await;
        for has_restarted in [false, true] {
            if has_restarted {
                restart(&host, &mut site, Catga::builder()).await;
            }
            // A key is a beginning: `k3` is also that of `k30` to `k39`, and of `k300`.
            let all = find(&site, &ended_with_key("k3"), "", 100).await;
            assert_eq!((all.items.len(), all.examined, &all.next), (13, 13, &None));
            assert_eq!(all.items[0].summary.command, "place.again");
            assert_eq!(all.items[12].summary.principal.as_deref(), Some("c3"));

            let first = find(&site, &ended_with_key("k3"), "", 5).await;
            let rest = find(&site, &ended_with_key("k3"), &first.next.expect("more"), 100).await;
            assert_eq!([first.items, rest.items].concat(), all.items);

            assert_eq!(find(&site, &ended_with_key("nobody"), "", 100).await.examined, 0);
            // Too many keys begin with `k`, so this search reads the history.
            assert_eq!(find(&site, &ended_with_key("k"), "", 1000).await.items.len(), 301);

            let found = site[0].json("/cluster/history/find?id=K3").await;
            let matched = |place: usize| found["sagas"][place]["matched"].as_str();
            assert_eq!([0, 1, 2].map(matched), [Some("key: k3"), Some("key: k3"), None]);
        }
    });
}

#[test]
fn a_whole_key_comes_first_if_many_keys_begin_with_it() {
    run(1, async |host| {
        let mut site = Site::one(&host, shop(), Routes::new("Shop")).await;
        for key in [17].into_iter().chain(17_000..17_300) {
            site.nodes[0].send(PlaceAgain).key(key.to_string()).await.expect("it is placed");
        }
        restart(&host, &mut site, shop()).await;
        let mut page = find(&site, &ended_with_key("17"), "", 100).await;
        assert_eq!((keys(&page), page.examined), (vec!["17"], 1));

        let mut later = Vec::new();
        while let Some(from) = page.next {
            page = find(&site, &ended_with_key("17"), &from, 100).await;
            later.extend(keys(&page).into_iter().map(str::to_owned));
        }
        assert_eq!(later, Vec::from_iter((17_000..17_300).rev().map(|key| key.to_string())));
    });
}

#[test]
fn a_value_reads_only_the_blocks_with_its_words() {
    run(1, async |host| {
        // The notes fill a block with about 65 sagas, and make the history large enough for summaries.
        let mut site = with_orders(&host, 600, &"very ".repeat(2000)).await;
        restart(&host, &mut site, shop()).await;
        let mut filter = SagaFilter::default();
        filter.scope = SagaScope::All;
        // The input, the key, the caller, the result of a step, and the answer.
        for text in ["2", "Order #2", "K2", "c2", "pay2", "receipt2"] {
            filter.text = Some(SearchText::new(text));
            let page = find(&site, &filter, "", 100).await;
            assert_eq!(keys(&page), ["k2"], "{text}");
            assert!(page.examined < 200, "{text}: {}", page.examined);
        }
        let found = site[0].json("/cluster/history/find?id=2").await;
        assert_eq!(found["sagas"][0]["matched"], "order: 2");
        assert!(found["examined"].as_u64() < Some(200), "{found}");
    });
}
