//! A live query that reads a view only through the query of another service.

use catga::NodeHandle;
use catga::prelude::*;
use catga_http::get;
use utoipa::ToSchema;

use crate::reads::EventSource;
use crate::store::{GetOrder, Order, Served, builder, by_header, routes};

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.summary", reply = Order)]
struct GetSummary {
    order: Uuid,
}

struct Summaries(NodeHandle);

#[service]
impl Summaries {
    async fn get(&self, query: GetSummary) -> Answer<Order> {
        let order = GetOrder { order: query.order, customer: "ann".into(), tenant: "acme".into() };
        Ok(self.0.get()?.ask(order).await.expect("it is placed"))
    }
}

#[tokio::test]
async fn a_change_of_the_view_of_a_nested_query_is_sent() {
    let builder = builder().separate_tenants().service(|n| Summaries(n.node_handle()));
    let routes =
        routes().callers(by_header).route("/summaries/{order}", get::<GetSummary>().live());
    let served = Served::start_with(builder, routes, |server| server).await;
    let ann = [("x-user", "ann,acme")];
    let order = served.place(&ann, "tea").await;
    let mut live = EventSource::open(&served, &format!("/summaries/{order}"), &ann).await;
    assert_eq!(live.data().await["shipments"], 0);
    served.ship(&order).await;
    assert_eq!(live.data().await["shipments"], 1);
}
