//! A service whose orders belong to the customers of several tenants.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use catga::backend::Backend;
use catga::prelude::*;
use catga::{Builder, Context, Layer};
use catga_http::{AuthenticationError, Page, Paged, Principal, Routes, Server, get, post};
use catga_testkit::SkippingHost;
use serde_json::json;
use tokio::net::TcpStream;
use utoipa::ToSchema;

use crate::admin::{TOKEN, token};
use crate::app::TestResponse;
use crate::client::{Headers, complete, request};
use crate::serving::{Serving, serve_routes};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place", reply = Order)]
pub(crate) struct Place {
    #[serde(alias = "buyer")]
    customer: String,
    tenant: String,
    item: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.ship")]
pub(crate) struct Ship {
    pub(crate) order: Uuid,
}

/// A saga that waits for the shipment of an order.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.track", reply = String)]
pub(crate) struct Track {
    pub(crate) order: Uuid,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = NoOrder)]
pub(crate) struct GetOrder {
    pub(crate) order: Uuid,
    #[serde(alias = "buyer")]
    pub(crate) customer: String,
    pub(crate) tenant: String,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.list", reply = Vec<Order>)]
pub(crate) struct ListOrders {
    customer: String,
    tenant: String,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.page", reply = Paged<Order>)]
pub(crate) struct PageOrders {
    customer: String,
    tenant: String,
    #[serde(flatten)]
    page: Page,
}

/// Replies with its number.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "account.get", reply = u64)]
pub(crate) struct GetAccount {
    number: u64,
}

/// Replies with the current caller.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "caller.get", reply = String)]
pub(crate) struct WhoAmI {}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "ticket.draw", reply = String)]
pub(crate) struct Draw {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum NoOrder {
    #[error("there is no such order")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = order)]
struct Placed {
    order: Uuid,
    customer: String,
    tenant: String,
    item: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.shipped", stream = Order, key = order)]
struct Shipped {
    order: Uuid,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Order {
    order: Uuid,
    customer: String,
    tenant: String,
    item: String,
    shipments: u32,
}

#[aggregate(name = "order")]
impl Order {
    fn placed(event: &Placed) -> Self {
        let (customer, tenant) = (event.customer.clone(), event.tenant.clone());
        Self { order: event.order, customer, tenant, item: event.item.clone(), shipments: 0 }
    }

    fn shipped(&mut self, _event: &Shipped) {
        self.shipments += 1;
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Book(BTreeMap<Uuid, Order>);

#[projection(name = "book", version = 1)]
impl Book {
    fn placed(&mut self, event: &Placed) {
        self.0.insert(event.order, Order::placed(event));
    }

    fn shipped(&mut self, event: &Shipped) {
        self.0.entry(event.order).and_modify(|order| order.shipped(event));
    }
}

impl Book {
    fn of<'b>(&'b self, customer: &'b str, tenant: &'b str) -> impl Iterator<Item = &'b Order> {
        self.0.values().filter(move |order| order.customer == customer && order.tenant == tenant)
    }
}

struct Store(View<Book>);

#[service]
impl Store {
    async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<Order> {
        let Place { customer, tenant, item } = cmd;
        let placed = Placed { order: tx.new_id(), customer, tenant, item };
        let order = Order::placed(&placed);
        tx.create(placed)?;
        Ok(order)
    }

    async fn ship(&self, cmd: Ship, tx: &mut Tx) -> Answer<()> {
        tx.append(Shipped { order: cmd.order });
        Ok(())
    }

    async fn track(&self, cmd: Track, saga: &Saga) -> Answer<String> {
        saga.next::<Shipped>(&cmd.order).await?;
        Ok(format!("shipped {}", cmd.order))
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, NoOrder> {
        self.0.with(|book| {
            let mut own = book.of(&query.customer, &query.tenant);
            own.find(|order| order.order == query.order).cloned().ok_or(NoOrder::NotFound)
        })
    }

    async fn list(&self, query: ListOrders) -> Answer<Vec<Order>> {
        Ok(self.0.read(|book| book.of(&query.customer, &query.tenant).cloned().collect())?)
    }

    async fn page(&self, query: PageOrders) -> Answer<Paged<Order>> {
        let PageOrders { customer, tenant, page } = query;
        Ok(self.0.read(|book| {
            let rest =
                book.of(&customer, &tenant).filter(|it| Some(it.order.to_string()) > page.after);
            page.of(rest.cloned(), |order| order.order)
        })?)
    }

    async fn account(&self, query: GetAccount) -> Answer<u64> {
        Ok(query.number)
    }

    async fn who(&self, _: WhoAmI) -> Answer<String> {
        let context = Context::current();
        let caller = context.qualified_principal().unwrap_or_else(|| "-".into());
        Ok(format!("{caller} {:?}", context.grants))
    }

    async fn draw(&self, _: Draw, tx: &mut Tx) -> Answer<String> {
        let ticket: Uuid = tx.new_id();
        Ok(format!("{ticket} {:?}", tx.context().grants))
    }
}

pub(crate) fn builder() -> Builder {
    add_to(Catga::builder())
}

pub(crate) fn add_to<B: Backend, E: Layer>(builder: Builder<B, E>) -> Builder<B, E> {
    builder.service(|n| Store(n.projection()))
}

/// The routes, without a way to authenticate.
pub(crate) fn routes() -> Routes {
    Routes::new("Store")
        .route("/orders", post::<Place>().caller_is("customer").tenant_is("tenant"))
        .route("/orders/{order}", get::<GetOrder>().caller_is("customer").tenant_is("tenant"))
        .route("/orders/{order}/ship", post::<Ship>().needs("orders:ship"))
        .route("/orders/{order}/track", post::<Track>().needs("orders:track"))
        .route(
            "/customers/{customer}/orders",
            get::<ListOrders>().caller_is("customer").tenant_is("tenant"),
        )
        .route("/me", get::<WhoAmI>().open())
        .route("/tickets", post::<Draw>().open())
        .route("/operators/tickets", post::<Draw>().operation("Redraw").for_operators())
}

/// Takes the header `x-user: ID[,TENANT[,GRANT…]]` at its word. An empty tenant is none.
pub(crate) async fn by_header(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
    let Some(user) = request.headers.get("x-user") else { return Ok(None) };
    let mut parts = user.to_str().expect("a text").split(',');
    let mut caller = match parts.next().expect("one part") {
        "wrong" => return Err(AuthenticationError::invalid("the session has ended")),
        "offline" => return Err(AuthenticationError::unavailable("the sessions are offline")),
        "panic" => panic!("the secret is 4711"),
        id => Principal::new(id),
    };
    caller.tenant = parts.next().filter(|tenant| !tenant.is_empty()).map(Into::into);
    Ok(Some(caller.with_grants(parts)))
}

/// The service at a port, with an admin token.
pub(crate) struct Served {
    pub(crate) node: Node,
    pub(crate) host: Arc<SkippingHost>,
    pub(crate) address: SocketAddr,
    pub(crate) serving: Serving,
}

impl Served {
    pub(crate) async fn start(routes: Routes) -> Self {
        Self::start_with(builder(), routes, |server| server).await
    }

    pub(crate) async fn with_tenants(routes: Routes) -> Self {
        Self::start_with(builder().separate_tenants(), routes, |server| server).await
    }

    pub(crate) async fn start_with(
        builder: Builder<impl Backend, impl Layer>,
        routes: Routes,
        with: impl FnOnce(Server) -> Server,
    ) -> Self {
        let host = Arc::new(SkippingHost::current());
        let node = builder.host(host.clone()).start().await.expect("it starts");
        let with = |server: Server| with(server.admin(token()));
        let serving = serve_routes(node.clone(), Arc::default(), routes, with).await;
        Self { node, host, address: ([127, 0, 0, 1], serving.port).into(), serving }
    }

    /// Puts the clocks of the node forward.
    pub(crate) fn skip_secs(&self, seconds: u64) {
        self.host.skip(Duration::from_secs(seconds));
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("it listens")
    }

    pub(crate) async fn send(&self, line: &str, headers: Headers<'_>, body: &str) -> TestResponse {
        complete(request(self.connect().await, line, headers, body).await.expect(line)).await
    }

    pub(crate) async fn get(&self, path: &str, headers: Headers<'_>) -> TestResponse {
        self.send(&format!("GET {path}"), headers, "").await
    }

    /// `/health` as an operator sees it.
    pub(crate) async fn health(&self) -> String {
        self.get("/health", &[("authorization", &format!("Bearer {TOKEN}"))]).await.text()
    }

    /// Places an order, and returns its id.
    pub(crate) async fn place(&self, headers: Headers<'_>, item: &str) -> String {
        let got = self.send("POST /orders", headers, &json!({ "item": item }).to_string()).await;
        got.json()["order"].as_str().unwrap_or_else(|| panic!("{}", got.text())).to_owned()
    }

    /// On a node with tenants, the order must be one of `acme`.
    pub(crate) async fn ship(&self, order: &str) {
        let order = order.parse().expect("an id");
        let ship = self.node.send(Ship { order });
        let ship = if self.node.has_tenants() { ship.tenant("acme") } else { ship };
        ship.await.expect("it is recorded");
    }
}
