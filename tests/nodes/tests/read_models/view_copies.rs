//! Views of forgotten events reach backups, restored nodes and new members.

mod backups;
mod by_hand;
mod members;
mod pace;
mod rebuilt_tables;
mod tables;

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::tools::{Which, restore_on};
use catga::{Builder, Limits, Personal, RootKeys};
use catga_host::Host;
use catga_testkit::{Wait, run};
use catga_tests::{TestCluster, ms};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "cart.paid", stream = Cart, key = cart)]
struct Paid {
    cart: u32,
    buyer: Personal<String>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "cart.closed", stream = Cart, key = cart)]
struct Closed {
    cart: u32,
}

#[derive(Clone, Default)]
struct Cart;

#[aggregate(name = "cart", ended = "1s")]
impl Cart {
    fn paid(&mut self, _event: &Paid) {}
    fn closed(&mut self, _event: &Closed) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "cart.pay")]
struct Pay(u32);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "buyers", reply = Vec<Personal<String>>)]
struct GetBuyers {}

#[derive(Default, Serialize, Deserialize)]
struct Sales(Vec<Personal<String>>);

#[projection(name = "sales")]
impl Sales {
    fn paid(&mut self, event: &Paid) {
        self.0.push(event.buyer.clone());
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Closings(u64);

#[projection(name = "closings", needs_forgotten = false)]
impl Closings {
    fn closed(&mut self, _event: &Closed) {
        self.0 += 1;
    }
}

struct Till;

#[service]
impl Till {
    async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<()> {
        let Pay(cart) = cmd;
        let buyer = tx.person(&("buyer", cart)).await?.encrypt(&"Annabel".to_owned())?;
        tx.create(Paid { cart, buyer })?.end(Closed { cart });
        Ok(())
    }
}

struct Reports(View<Sales>);

#[service]
impl Reports {
    async fn buyers(&self, _query: GetBuyers) -> Answer<Vec<Personal<String>>> {
        Ok(self.0.even_if_incomplete().read(|sales| sales.0.clone())?)
    }
}

/// A release without [`Sales`].
fn till(add_views: fn(&mut catga::Wiring)) -> Builder {
    let mut limits = Limits::default();
    limits.forget_interval = Duration::from_secs(1);
    let keys = RootKeys::parse(&"7".repeat(64)).expect("a key");
    Catga::builder().limits(limits).personal_data(keys).service(move |n| {
        add_views(n);
        Till
    })
}

fn shop() -> Builder {
    till(|n| _ = n.projection::<Closings>()).service(|n| Reports(n.projection()))
}

async fn pay_and_forget(node: &Node, carts: std::ops::Range<u32>) {
    for cart in carts {
        node.send(Pay(cart)).await.expect("paid");
    }
    let is_forgotten =
        async || node.events().of::<Paid>().page(100).await.expect("a page").events.is_empty();
    Wait::secs(120).until_async("the payments are forgotten", is_forgotten).await;
}

fn findings(node: &Node) -> Vec<&'static str> {
    let codes = node.health().findings.into_iter().map(|finding| finding.code);
    codes.filter(|code| code.starts_with("view-") || code.starts_with("table-")).collect()
}

/// The number of sales, and the findings about views.
async fn sales(node: &Node) -> (usize, Vec<&'static str>) {
    (node.ask(GetBuyers {}).await.expect("answered").len(), findings(node))
}
