//! Replies without a `ToSchema` of their own: UUIDs, tuples, and collections of them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use catga::prelude::*;
use catga::{Id, Timestamp};
use catga_http::{Paged, Route, Routes, get, post};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::app::TestApp;
use crate::pages::check_references;
use crate::store::{self, Order};

const ID: Uuid = Uuid::from_u128(7);

#[derive(Id, Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
struct SeatId(Uuid);

#[derive(Serialize, Deserialize, ToSchema)]
struct Seat {
    /// Counted from the stage.
    row: u8,
    class: Class,
}

/// What a seat costs.
#[derive(Serialize, Deserialize, ToSchema)]
enum Class {
    Stalls,
}

const SEAT: Seat = Seat { row: 1, class: Class::Stalls };

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "seat.hold", reply = Uuid)]
struct Hold {}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.find", reply = Option<Uuid>)]
struct Find {
    order: Uuid,
}

struct Holds;

#[service]
impl Holds {
    async fn hold(&self, _: Hold, tx: &mut Tx) -> Answer<Uuid> {
        Ok(tx.new_id())
    }

    async fn find(&self, Find { order }: Find) -> Answer<Option<Uuid>> {
        Ok((order == ID).then_some(order))
    }
}

/// Declares a query with a fixed reply for each line, and serves it at `/NAME`.
macro_rules! queries {
    ($($name:literal, $query:ident, $handler:ident: $reply:ty = $value:expr;)*) => {
        $(
            #[derive(Query, Serialize, Deserialize, ToSchema)]
            #[query(name = $name, reply = $reply)]
            struct $query {}
        )*

        struct Fixed;

        #[service]
        impl Fixed {
            $(async fn $handler(&self, _: $query) -> Answer<$reply> {
                Ok($value)
            })*
        }

        fn fixed_routes() -> Routes {
            Routes::new("")$(.route(concat!("/", $name), get::<$query>()))*
        }
    };
}

queries! {
    "list", List, list: Vec<Uuid> = vec![ID];
    "page", PageOfIds, page: Paged<Uuid> = Paged { items: vec![ID], next: Some("7".to_owned()) };
    "set", Set, set: BTreeSet<Uuid> = [ID].into();
    "hashed", Hashed, hashed: Option<HashSet<Uuid>> = None;
    "by-id", ById, by_id: BTreeMap<Uuid, Seat> = [(ID, SEAT)].into();
    "by-name", ByName, by_name: HashMap<String, Vec<Uuid>> = HashMap::new();
    "pair", Pair, pair: (Uuid, Seat) = (ID, SEAT);
    "counts", Counts, counts: Vec<(String, bool)> = Vec::new();
    "time", Time, time: Timestamp = Timestamp::from_millis(0);
    "seat", SeatOf, seat: SeatId = SeatId(ID);
}

/// A function from before replies could lack `ToSchema`.
fn serve<M>(routes: Routes, path: &str, route: Route<M>) -> Routes
where
    M: Query + ToSchema,
    M::Reply: ToSchema,
{
    routes.route::<M>(path, route)
}

async fn app() -> TestApp {
    let builder = store::builder().service(|_| Holds).service(|_| Fixed);
    let routes = fixed_routes()
        .route("/holds", post::<Hold>().created(|hold| format!("/holds/{hold}")))
        .route::<Find>("/orders/{order}", get())
        .events_where::<Order, _>("/orders/{order}/events", get::<Find>(), |found| {
            found.is_some_and(|order| order == ID)
        });
    let routes = serve(routes, "/now", get::<Time>().operation("Now"));
    TestApp::new(builder.start().await.expect("it starts"), routes)
}

#[tokio::test]
async fn uuids_are_served_alone_and_in_collections() {
    let app = app().await;
    let held = app.send("POST /holds", &[], "").await;
    let hold: Uuid = serde_json::from_value(held.json()).expect("a UUID");
    assert_eq!(held.header("location"), Some(&*format!("/holds/{hold}")));

    let page = app.send("GET /page", &[], "").await;
    assert_eq!(page.json(), json!({ "items": [ID], "next": "7" }));
    assert!(page.header("link").expect("a link").contains("after=7"));

    assert_eq!(app.send(&format!("GET /orders/{ID}"), &[], "").await.json(), json!(ID));
    assert_eq!(app.send(&format!("GET /orders/{ID}/events"), &[], "").await.status, 200);
    assert_eq!(app.send(&format!("GET /orders/{hold}/events"), &[], "").await.status, 403);
}

#[tokio::test]
async fn openapi_describes_each_part_of_a_reply() {
    let document = app().await.send("GET /openapi.json", &[], "").await.json();
    check_references(&document, &document);
    let content = |response: &Value| response["content"]["application/json"]["schema"].clone();
    let reply = |path: &str| content(&document["paths"][path]["get"]["responses"]["200"]);
    let uuid = json!({ "type": "string", "format": "uuid" });
    let list = json!({ "type": "array", "items": uuid });
    let set = json!({ "type": "array", "items": uuid, "uniqueItems": true });

    assert_eq!(content(&document["paths"]["/holds"]["post"]["responses"]["201"]), uuid);
    assert_eq!(reply("/orders/{order}"), json!({ "oneOf": [{ "type": "null" }, uuid] }));
    assert_eq!(reply("/list"), list);
    assert_eq!(reply("/page")["properties"]["items"]["items"], uuid);
    assert_eq!(reply("/page")["properties"]["next"]["type"], json!(["string", "null"]));
    assert_eq!(reply("/set"), set);
    assert_eq!(reply("/hashed"), json!({ "oneOf": [{ "type": "null" }, set] }));
    assert_eq!(reply("/by-name")["additionalProperties"], list);
    assert_eq!(reply("/by-id")["propertyNames"], uuid);
    assert_eq!(reply("/pair")["prefixItems"][0], uuid);
    assert_eq!(reply("/pair")["minItems"], 2);
    assert_eq!(
        reply("/counts")["items"]["prefixItems"],
        json!([{ "type": "string" }, { "type": "boolean" }])
    );
    assert_eq!(reply("/time")["format"], "date-time");
    assert_eq!(reply("/seat"), uuid);

    // Only `ToSchema` knows the comments.
    for seat in [&reply("/by-id")["additionalProperties"], &reply("/pair")["prefixItems"][1]] {
        assert_eq!(seat["properties"]["row"]["description"], "Counted from the stage.");
        assert_eq!(seat["properties"]["class"]["$ref"], "#/components/schemas/Class");
    }
    assert_eq!(document["components"]["schemas"]["Class"]["description"], "What a seat costs.");
}
