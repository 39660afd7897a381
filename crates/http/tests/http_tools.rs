//! Other people's tools judge `/openapi.json`, and whether the routes keep to it.

#[path = "http/openapi/awkward.rs"]
mod awkward;

use axum::http::StatusCode;
use catga::prelude::*;
use catga_http::{Routes, Server, post};
use catga_servers::ApiCheck;
use catga_testkit::Wait;
use utoipa::ToSchema;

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
    check_api(node, routes).await;
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "user.rename", error = UserError)]
struct Rename {
    name: String,
    age: u8,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum UserError {
    #[error("children have no account")]
    #[rejection(kind = Unprocessable)]
    Child,
}

struct Users;

#[service]
impl Users {
    async fn rename(&self, cmd: Rename) -> Answer<(), UserError> {
        if cmd.age < 18 { Err(UserError::Child.into()) } else { Ok(()) }
    }
}

#[derive(Serialize, ToSchema)]
struct Errors {
    errors: Vec<String>,
}

#[tokio::test]
async fn the_validator_and_schemathesis_agree_with_the_programs_own_errors() {
    let node = Catga::builder().service(|_| Users).start().await.expect("it starts");
    let routes = Routes::new("Users")
        .route("/name", post::<Rename>())
        .error_body(|problem| Errors { errors: problem.messages() })
        .invalid_status(StatusCode::UNPROCESSABLE_ENTITY);
    check_api(node, routes).await;
}

async fn check_api(node: Node, routes: Routes) {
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
