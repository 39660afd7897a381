//! Checks the end of the demo: no acknowledged order is lost, each order has one saga with the same outcome, and the
//! stock and the balances match the paid orders.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use catga_cli::client::{Call, Client};
use catga_fleet::Server;
use serde::Deserialize;

use super::{Demo, wait_until};

/// One page of a list of sagas.
#[derive(Deserialize)]
struct Page {
    items: Vec<Saga>,
    /// Where the next page begins, if there is one.
    next: Option<String>,
}

/// The fields of a listed saga that the audit reads.
#[derive(Deserialize)]
struct Saga {
    key: String,
    /// `reply` if the saga has succeeded.
    outcome: Option<String>,
}

/// Waits until all sagas have ended, prints the counts, and fails if a row or a saga is wrong.
///
/// `answers` has an entry for each request: the id of the order, or `None` if the shop has not acknowledged it.
pub(super) async fn run(demo: &Demo, answers: &[Option<i64>]) -> Result<()> {
    demo.wait_until_true("all commands are taken", "select count(*) = 0 from catga.commands")
        .await?;
    let are_closed = "select every(state <> 'placed') from shop.orders";
    demo.wait_until_true("each order is paid or cancelled", are_closed).await?;
    for replica in &demo.replicas {
        let have_ended = async || {
            let open_sagas = list_sagas(demo, replica, "").await;
            Ok(open_sagas.is_ok_and(|sagas| sagas.is_empty()))
        };
        wait_until("all sagas have ended", have_ended).await?;
    }

    // Whether each order is paid, by the key of its saga.
    let orders = sqlx::query_as("select 'order-' || id, state = 'paid' from shop.orders");
    let orders: BTreeMap<String, bool> = orders.fetch_all(&demo.pool).await?.into_iter().collect();
    let paid = orders.values().filter(|is_paid| **is_paid).count();
    let failed = answers.iter().filter(|answer| answer.is_none()).count();
    println!("\n{failed} requests were rolled back or got no answer");
    println!("{} orders: {paid} paid, {} cancelled", orders.len(), orders.len() - paid);

    // `faults.sql` defines these totals, which must not change while orders are paid.
    let totals = "select what || ' is off by ' || (a.total - b.total)
        from demo.totals a join demo.totals_before b using (what) where a.total <> b.total";
    let mut wrong: Vec<String> = sqlx::query_scalar(totals).fetch_all(&demo.pool).await?;

    let acknowledged = answers.iter().flatten().map(|id| format!("order-{id}"));
    let lost = acknowledged.filter(|key| !orders.contains_key(key));
    wrong.extend(lost.map(|key| format!("{key} is lost")));

    for replica in &demo.replicas {
        let sagas = list_sagas(demo, replica, "&state=ended").await?;
        println!("{} sagas on {}", sagas.len(), replica.options().node);
        let mut unmatched = orders.clone();
        for Saga { key, outcome } in sagas {
            let has_succeeded = outcome.as_deref() == Some("reply");
            let is_paid = unmatched.remove(&key);
            if is_paid != Some(has_succeeded) {
                wrong.push(format!("the saga {key} has no order with its outcome"));
            }
        }
        wrong.extend(unmatched.keys().map(|key| format!("{key} has no saga")));
    }

    println!("{} rows or sagas are wrong", wrong.len());
    wrong.truncate(10);
    ensure!(wrong.is_empty(), wrong.join("\n"));
    Ok(())
}

/// Lists the sagas of a replica, page by page, as the dashboard does. An empty `filter` selects the open sagas.
async fn list_sagas(demo: &Demo, replica: &Server, filter: &str) -> Result<Vec<Saga>> {
    let mut client = Client::new(vec![replica.address()]);
    let mut sagas = Vec::new();
    let mut from = String::new();
    loop {
        let call = Call::get(format!("/flows/cluster/sagas?limit=100{filter}{from}"));
        let call = call.header("authorization", format!("Bearer {}", demo.admin_token));
        let answer = client.send(&call).await?;
        let page: Page = answer.json().with_context(|| format!("cannot list sagas: {answer:?}"))?;
        sagas.extend(page.items);
        let Some(next) = page.next else { return Ok(sagas) };
        from = format!("&from={next}");
    }
}
