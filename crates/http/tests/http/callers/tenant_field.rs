//! One declaration fills the tenant at all routes, and refuses those at which a client could choose it.

use catga::prelude::*;
use catga_http::{Routes, get, post};
use utoipa::ToSchema;

use crate::store::{GetOrder, ListOrders, Order, Place, Served, WhoAmI, builder, by_header};

const ACME: (&str, &str) = ("x-user", "7,acme");
const GLOBEX: (&str, &str) = ("x-user", "7,globex");

#[tokio::test]
async fn it_fills_the_field_of_earlier_and_later_routes() {
    let of_any = get::<ListOrders>().any_tenant().needs("support").operation("ListOf");
    let routes = Routes::new("")
        .route("/orders", post::<Place>().caller_is("customer"))
        .tenant_field("tenant")
        .route("/orders", get::<ListOrders>().live())
        .route("/tenants/{tenant}/orders", of_any)
        .route("/me", get::<WhoAmI>())
        .events_where::<Order, _>(
            "/events/{order}",
            get::<GetOrder>().caller_is("customer"),
            |_| true,
        )
        .callers(by_header);
    let served = Served::with_tenants(routes).await;
    let order = served.place(&[ACME], "a secret").await;
    let forged = r#"{"item":"a","tenant":"acme"}"#;
    assert_eq!(served.send("POST /orders", &[GLOBEX], forged).await.status, 400);
    for path in ["/orders?customer=7".to_owned(), format!("/events/{order}")] {
        assert!(served.get(&path, &[ACME]).await.text().contains("a secret"), "{path}");
        assert!(!served.get(&path, &[GLOBEX]).await.text().contains("a secret"), "{path}");
        assert_eq!(served.get(&path, &[("x-user", "7")]).await.status, 403, "{path}");
    }
    for accept in ["application/json", "text/event-stream"] {
        let got = served.get("/orders?customer=7&tenant=acme", &[GLOBEX, ("accept", accept)]).await;
        assert_eq!(got.status, 400, "{accept}");
    }
    let got = served.get("/tenants/acme/orders?customer=7", &[("x-user", "8,us,support")]).await;
    assert_eq!(got.json()[0]["order"], order);
    assert_eq!(served.get("/me", &[ACME]).await.status, 200, "it has no such field");
    let document = served.get("/openapi.json", &[ACME]).await.json();
    assert!(!document["paths"]["/orders"]["get"]["parameters"].to_string().contains("tenant"));
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.import")]
struct Import {
    orders: Vec<Order>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.merge")]
struct Merge {
    tenant: String,
    orders: Vec<Order>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.hide")]
struct Hide {
    #[schema(ignore)]
    tenant: String,
    item: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.wrap")]
struct Wrap {
    tenant: String,
    #[schema(value_type = Object)]
    orders: Option<Vec<Order>>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.rename")]
struct Rename {
    #[serde(alias = "tenant")]
    company: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.skip")]
struct Skip {
    #[serde(skip_deserializing)]
    tenant: String,
    item: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.flatten")]
struct Flatten {
    #[schema(ignore)]
    tenant: String,
    #[serde(flatten)]
    rest: Exists,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.exists", reply = bool)]
struct Exists {
    order: Uuid,
}

#[tokio::test]
async fn a_route_at_which_a_client_could_choose_the_tenant_is_an_error() {
    let node = builder().separate_tenants().start().await.expect("it starts");
    let of = |field| Routes::new("").callers(by_header).tenant_field(field);
    let (routes, list) = (|| of("tenant"), get::<ListOrders>);
    for (routes, expected) in [
        (of("tennant").route("/a", list()), "no message of a route has the field `tennant`"),
        (Routes::new("").tenant_field("tenant"), "`Routes::tenant_field` needs callers"),
        (routes().route("/a", list().open()), "GET /a: with `.open()` no caller's tenant"),
        (routes().route("/a", list().for_operators()), "GET /a: with `.for_operators()`"),
        (routes().route("/a", list().tenant_is("customer")), "the client would set `tenant`"),
        (routes().route("/a", list().tenant_is("tenant").any_tenant()), "contradicts"),
        (of("Tenant").route("/a", list()), "would set `tenant` within `order.list`"),
        (of("tenantId").route("/a", list()), "would set `tenant` within `order.list`"),
        (routes().route("/a", post::<Merge>()), "would set `tenant` within `order.merge`"),
        (routes().route("/a", post::<Hide>()), "no tenant would fill `tenant` of `order.hide`"),
        (routes().route("/a", post::<Skip>()), "no tenant would fill `tenant` of `order.skip`"),
        (routes().route("/a", post::<Flatten>()), "would fill `tenant` of `order.flatten`"),
        (routes().route("/a", post::<Wrap>()), "would set `tenant` within `order.wrap`"),
        (routes().route("/a", post::<Rename>()), "would set `tenant` within `order.rename`"),
        (routes().route("/a", post::<Import>()), "would set `tenant` within `order.import`"),
        (
            routes().events_where::<Order, _>("/{order}", get::<Exists>(), |it| *it),
            "would admit readers of any tenant",
        ),
    ] {
        let error = routes.into_router(node.clone()).expect_err(expected).to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let exempt = routes().route("/a", list().for_operators().any_tenant());
    assert!(exempt.into_router(node).is_ok());
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.move")]
#[serde(rename_all = "camelCase")]
struct Move {
    tenant_id: String,
}

#[tokio::test]
async fn without_the_declaration_a_client_fills_no_field_that_names_a_tenant() {
    let node = builder().separate_tenants().start().await.expect("it starts");
    let routes = || Routes::new("").callers(by_header);
    let list = get::<ListOrders>;
    for (routes, expected) in [
        (routes().route("/a", list()), "would set `tenant` within `order.list`"),
        (routes().route("/a/{tenant}", list()), "would set `tenant` within `order.list`"),
        (routes().route("/a", list().open()), "would set `tenant` within `order.list`"),
        (Routes::new("").route("/a", list()), "would set `tenant` within `order.list`"),
        (routes().route("/a", post::<Move>()), "would set `tenantId` within `order.move`"),
        (routes().route("/a", post::<Hide>()), "would set `tenant` within `order.hide`"),
        (routes().route("/a", post::<Import>()), "would set `tenant` within `order.import`"),
        (routes().route("/a", post::<Merge>().tenant_is("tenant")), "within `order.merge`"),
    ] {
        let error = routes.into_router(node.clone()).expect_err(expected).to_string();
        assert!(error.contains(expected) && error.contains("`.any_tenant()`"), "{error}");
    }
    let of_any = routes().route("/a", list().any_tenant()).into_router(node.clone());
    assert!(of_any.expect_err("it needs a grant").to_string().contains("`.needs(…)`"));
    for list in [list().tenant_is("tenant"), list().any_tenant().needs("support")] {
        assert_eq!(routes().route("/a", list).into_router(node.clone()).err(), None);
    }
    let without_tenants = builder().start().await.expect("it starts");
    assert_eq!(routes().route("/a", list()).into_router(without_tenants).err(), None);
}

/// Admits every reader.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.may-read", reply = bool)]
struct MayRead {
    order: Uuid,
    #[serde(default)]
    tenant: String,
}

struct Careless;

#[service]
impl Careless {
    async fn may_read(&self, _query: MayRead) -> Answer<bool> {
        Ok(true)
    }
}

#[tokio::test]
async fn only_routes_for_all_tenants_serve_the_stream_of_another() {
    let routes = Routes::new("")
        .callers(by_header)
        .tenant_field("tenant")
        .route("/orders", post::<Place>().caller_is("customer"))
        .events_where::<Order, _>("/own/{order}", get::<MayRead>(), |it| *it)
        .events_where::<Order, _>(
            "/any/{order}",
            get::<MayRead>().any_tenant().needs("support"),
            |it| *it,
        )
        .events_open::<Order>("/open/{order}")
        .history::<Order>();
    let builder = builder().service(|_| Careless).separate_tenants();
    let served = Served::start_with(builder, routes, |it| it.operators("admin")).await;
    let order = served.place(&[ACME], "a secret").await;
    let own = format!("/own/{order}");
    for accept in ["application/json", "text/event-stream"] {
        assert_eq!(served.get(&own, &[GLOBEX, ("accept", accept)]).await.status, 403, "{accept}");
    }
    for reader in [GLOBEX, ("x-user", "7"), ("x-other", "")] {
        for accept in ["application/json", "text/event-stream"] {
            let got = served.get(&format!("/open/{order}"), &[reader, ("accept", accept)]).await;
            assert_eq!(got.status, 403, "{reader:?} {accept}");
        }
    }
    let absent = format!("/open/{}", Uuid::nil());
    assert_eq!(served.get(&absent, &[GLOBEX]).await.status, 200);
    assert_eq!(served.get(&absent, &[]).await.status, 403, "a guest cannot tell which ones exist");
    let operator = ("x-user", "8,us,admin");
    for (path, reader) in [
        (own, ACME),
        (format!("/any/{order}"), ("x-user", "7,globex,support")),
        (format!("/open/{order}"), ACME),
        (format!("/streams/order/{order}"), operator),
        ("/events".to_owned(), operator),
    ] {
        assert!(served.get(&path, &[reader]).await.text().contains("a secret"), "{path}");
    }
}
