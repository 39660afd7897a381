//! Other people's tools judge `/openapi.json`, and whether the routes keep to it.

#[path = "http/openapi/awkward.rs"]
mod awkward;

use catga::prelude::*;
use catga_http::Server;
use catga_servers::ApiCheck;
use catga_testkit::Wait;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order_id)]
struct OrderCreated {
    order_id: Uuid,
}

#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn created(&mut self, _event: &OrderCreated) {}
}

#[tokio::test]
async fn the_validator_and_schemathesis_agree_with_awkward_types() {
    let node = Catga::builder().service(|_| awkward::Echo).start().await.expect("it starts");
    let routes = awkward::routes().events::<Order>("/orders/{orderId}/events");
    let server = Server::new(node.clone(), routes)
        .listen(([127, 0, 0, 1], 0).into())
        .drain_on(std::future::pending());
    tokio::spawn(server.run());
    Wait::secs(40).until("serving", || node.endpoint().is_some()).await;
    let (_, port) = node.endpoint().expect("it serves").rsplit_once(':').expect("a port");
    let check = ApiCheck::of(port.parse().expect("a number"));
    let checked = tokio::task::spawn_blocking(move || check.run()).await.expect("no panic");
    checked.unwrap_or_else(|report| panic!("{report}"));
}
