//! Pages over HTTP, and their schemas in the OpenAPI document.

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use catga::http::{Routes, get};
use catga::utoipa::{self, ToSchema};
use catga::{Page, Paged, States, TwoWayPaged};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::*;

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.list-open", reply = Paged<Order>)]
struct OpenOrders {
    customer: String,
    #[serde(flatten)]
    page: Page,
}

/// Declares a release that answers [`OpenOrders`], and has further index methods.
macro_rules! serving_release {
    ($aggregate:ident, $service:ident { $($further:tt)* }) => {
        release!($aggregate {
            $($further)*

            #[index]
            fn open_customer(&self) -> Option<&str> { self.0.open_customer() }
        });

        struct $service(States<$aggregate>);

        #[service]
        impl $service {
            async fn open(&self, query: OpenOrders) -> Answer<Paged<Order>> {
                let open = self.0.by($aggregate::OPEN_CUSTOMER).is(&query.customer);
                Ok(open.rev().page(&query.page).await?.map(|state| state.0))
            }
        }
    };
}
serving_release!(First, FirstQueries {});
serving_release!(
    Second,
    SecondQueries {
        #[index]
        fn cents(&self) -> i64 {
            self.0.cents
        }
    }
);

fn first_release() -> Builder {
    commands().service(|wiring| FirstQueries(wiring.states()))
}

fn routes() -> Routes {
    Routes::new("Shop").route("/customers/{customer}/orders", get::<OpenOrders>())
}

pub(super) async fn get_json(node: &Node, routes: Routes, path: &str) -> (StatusCode, Value) {
    let router = routes.into_router(node.clone()).expect("the routes are valid");
    let request = Request::get(path).body(Body::empty()).expect("a request");
    let Ok(response) = router.oneshot(request).await;
    let status = response.status();
    let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    (status, serde_json::from_slice(&body).expect("JSON"))
}

async fn page_of_ann(node: &Node, query: &str) -> Paged<Order> {
    let (status, body) =
        get_json(node, routes(), &format!("/customers/ann/orders?limit=20{query}")).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    serde_json::from_value(body).expect("a page")
}

fn after(page: &Paged<Order>) -> String {
    format!("&after={}", page.next.as_ref().expect("more pages"))
}

#[test]
fn open_orders_are_paged_newest_first_across_cancellations_a_restart_and_a_release() {
    run_one_build(async |host| {
        let node = start(&host, first_release()).await;
        for id in 1..=50 {
            place(&node, id, "ann", id.into()).await;
        }
        place(&node, 51, "bob", 0).await;
        cancel(&node, 50).await;
        let first = page_of_ann(&node, "").await;
        assert_eq!(ids(&first.items), Vec::from_iter((30..=49).rev()));

        save_indexes(&host, &node).await;
        cancel(&node, 29).await;
        node.shutdown().await;
        let node = start(&host, first_release()).await;
        let second = page_of_ann(&node, &after(&first)).await;
        assert_eq!(ids(&second.items), Vec::from_iter((9..=28).rev()));

        cancel(&node, 1).await;
        node.shutdown().await;
        host.set_build_id(2);
        let node = start(&host, commands().service(|wiring| SecondQueries(wiring.states()))).await;
        let last = page_of_ann(&node, &after(&second)).await;
        assert_eq!((ids(&last.items), last.next), (Vec::from_iter((2..=8).rev()), None));
        assert_eq!(listed!(node.states::<Second>().by(Second::CENTS).range(..3)), [51, 1, 2]);
    });
}

#[test]
fn an_empty_cursor_is_the_first_page_and_any_other_text_is_a_bad_request() {
    run(1, async |host| {
        let node = start_in_memory(&host, first_release()).await;
        place_four(&node).await;
        assert_eq!(ids(&page_of_ann(&node, "&after=").await.items), [4, 1]);
        let without_orders = get_json(&node, routes(), "/customers/eve/orders").await;
        assert_eq!(without_orders, (StatusCode::OK, json!({"items": [], "next": null})));

        for garbage in ["undefined", "0", "00", "1234567890", "%C3%A9"] {
            let path = format!("/customers/ann/orders?after={garbage}");
            let (status, problem) = get_json(&node, routes(), &path).await;
            assert_eq!(status, StatusCode::BAD_REQUEST, "{garbage}: {problem}");
            assert!(problem.to_string().contains("cursor"), "{garbage}: {problem}");
        }
    });
}

#[test]
fn a_mutated_cursor_is_refused_or_stays_within_its_list() {
    run(1, async |host| {
        let node = start_in_memory(&host, first_release()).await;
        place_four(&node).await;
        let (_, first) = get_json(&node, routes(), "/customers/ann/orders?limit=1").await;
        let cursor = first["next"].as_str().expect("a second page");
        let mut seed = 1_u32;
        let mut below = |end: usize| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 16) as usize % end
        };
        for _ in 0..200 {
            // Random bytes replace a part of the cursor, which may be all of it.
            let start = 2 * below(cursor.len() / 2 + 1);
            let end = start + 2 * below((cursor.len() - start) / 2 + 1);
            let noise: Vec<_> = (0..below(12)).map(|_| format!("{:02x}", below(256))).collect();
            let mutated = [&cursor[..start], noise.concat().as_str(), &cursor[end..]].concat();
            let path = format!("/customers/ann/orders?after={mutated}");
            let (status, body) = get_json(&node, routes(), &path).await;
            if status == StatusCode::BAD_REQUEST {
                continue;
            }
            assert_eq!(status, StatusCode::OK, "{mutated}: {body}");
            let page: Paged<Order> = serde_json::from_value(body).expect("a page");
            assert!(matches!(ids(&page.items)[..], [] | [4 | 1] | [4, 1]), "{mutated}");
        }
    });
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Invoice {
    /// As it is printed.
    number: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Overview {
    orders: Paged<Order>,
    invoices: Option<Paged<Invoice>>,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "invoice.list", reply = Paged<Invoice>)]
struct ListInvoices {}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "overview", reply = Overview)]
struct GetOverview {}

struct Office;

#[service]
impl Office {
    async fn invoices(&self, _query: ListInvoices) -> Answer<Paged<Invoice>> {
        Ok(Paged { items: Vec::new(), next: None })
    }

    async fn overview(&self, _query: GetOverview) -> Answer<Overview> {
        Ok(Overview { orders: Paged { items: Vec::new(), next: None }, invoices: None })
    }
}

/// Follows references, and takes the schema of an `Option` for that of its value.
fn resolved<'d>(document: &'d Value, schema: &'d Value) -> &'d Value {
    if let Some(target) = schema["$ref"].as_str() {
        return resolved(document, document.pointer(&target[1..]).expect(target));
    }
    let mut choices = schema["oneOf"].as_array().into_iter().flatten();
    choices.find(|it| it["type"] != "null").map_or(schema, |value| resolved(document, value))
}

fn reply<'d>(document: &'d Value, path: &str) -> &'d Value {
    let content = &document["paths"][path]["get"]["responses"]["200"]["content"];
    resolved(document, &content["application/json"]["schema"])
}

/// Checks that `page` is the schema of a page, and returns the fields of its items.
fn item_fields<'d>(document: &'d Value, page: &'d Value) -> &'d Value {
    let page = resolved(document, page);
    assert_eq!(page["required"], json!(["items"]), "{page}");
    assert_eq!(page["properties"]["next"]["type"], json!(["string", "null"]), "{page}");
    &resolved(document, &page["properties"]["items"]["items"])["properties"]
}

#[test]
fn each_page_has_the_schema_of_its_own_items() {
    run(1, async |host| {
        let node = start_in_memory(&host, first_release().service(|_| Office)).await;
        let lists = || routes().route("/invoices", get::<ListInvoices>());
        let check = |document: &Value, orders: &Value, invoices: &Value| {
            let order = item_fields(document, orders);
            assert_eq!(order["customer"]["description"], "Who has placed it.", "{order}");
            let statuses = &resolved(document, &order["status"])["enum"];
            assert_eq!(*statuses, json!(["Open", "Shipped", "Cancelled"]));
            let number = json!({"type": "string", "description": "As it is printed."});
            assert_eq!(*item_fields(document, invoices), json!({"number": number}));
        };

        let (_, only_pages) = get_json(&node, lists(), "/openapi.json").await;
        let all_routes = lists().route("/overview", get::<GetOverview>());
        let (_, all) = get_json(&node, all_routes, "/openapi.json").await;
        for document in [&only_pages, &all] {
            let orders = reply(document, "/customers/{customer}/orders");
            check(document, orders, reply(document, "/invoices"));
        }
        let nested = &reply(&all, "/overview")["properties"];
        check(&all, &nested["orders"], &nested["invoices"]);
    });
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "order.browse", reply = TwoWayPaged<Order>)]
struct Browse {
    customer: Option<String>,
    status: Option<Status>,
    #[serde(flatten)]
    page: Page,
}

struct Screen(States<Order>);

#[service]
impl Screen {
    async fn browse(&self, query: Browse) -> Answer<TwoWayPaged<Order>> {
        let list = self.0.all().filter(Order::CUSTOMER, &query.customer);
        Ok(list.filter(Order::STATUS_AND_CENTS, query.status).two_way_page(&query.page).await?)
    }
}

#[test]
fn a_two_way_page_links_to_both_neighbours() {
    run(1, async |host| {
        let node = start_in_memory(&host, shop().service(|wiring| Screen(wiring.states()))).await;
        for id in 1..=6 {
            place(&node, id, if id % 2 == 0 { "ann" } else { "bob" }, 0).await;
        }
        let routes = || Routes::new("Shop").route("/orders", get::<Browse>());
        let router = routes().into_router(node.clone()).expect("the routes are valid");
        let mut query = "?customer=ann&limit=1".to_owned();
        for (id, links, followed) in
            [(2, 1, "next"), (4, 2, "next"), (6, 1, "prev"), (4, 2, "prev"), (2, 1, "next")]
        {
            let request = Request::get(format!("/orders{query}")).body(Body::empty());
            let Ok(response) = router.clone().oneshot(request.expect("a request")).await;
            let headers = response.headers().get_all("link");
            assert_eq!(headers.iter().count(), links, "{headers:?}");
            let relation = format!(">; rel=\"{followed}\"");
            let target =
                headers.iter().find_map(|link| link.to_str().ok()?.strip_suffix(&relation));
            query = target.expect("a link")[1..].to_owned();

            let body = to_bytes(response.into_body(), usize::MAX).await.expect("a body");
            let page: TwoWayPaged<Order> = serde_json::from_slice(&body).expect("a page");
            assert_eq!(ids(&page.items), [id]);
        }

        let (_, document) = get_json(&node, routes(), "/openapi.json").await;
        let page = reply(&document, "/orders");
        assert_eq!(page["properties"]["previous"]["type"], json!(["string", "null"]), "{page}");
        assert_eq!(item_fields(&document, page)["customer"]["description"], "Who has placed it.");
    });
}
