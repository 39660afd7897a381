//! Who may not call an export, and the routes that do not fit one.

use catga::Limits;
use catga::applications::{Import, MemoryCalls};
use catga_http::{ApiKeys, Principal, Routes, get, post};

use super::{payments, routes};
use crate::admin::TOKEN;
use crate::store::{self, Draw, Served, WhoAmI};

#[tokio::test]
async fn only_an_application_of_the_export_is_admitted() {
    let dir = tempfile::tempdir().expect("a directory");
    let add =
        |caller: Principal| ApiKeys::add(dir.path().join("keys.toml"), &caller).expect("added");
    let application = |name| Principal::new(name).with_grants(["catga:application"]);
    let (user, stranger) = (add(Principal::new("orders")), add(application("inventory")));
    let of_tenant = add(application("orders").with_tenant("acme"));
    let ((routes, key), mut limits) = (routes(&dir), Limits::default());
    limits.command_bytes = 4096;
    let builder = payments().separate_tenants().limits(limits);
    let served = Served::start_with(builder, routes, |server| server).await;
    let (charge, large) = (r#"{"order":1,"cents":1}"#, " ".repeat(4097));
    let before = served.node.position();
    for (key, name, body, status, cause) in [
        ("", "payment.charge", charge, 401, "an export needs a caller"),
        (TOKEN, "payment.charge", charge, 401, "unknown"),
        (&user, "payment.charge", charge, 403, "needs the grant `catga:application`"),
        (&of_tenant, "payment.charge", charge, 403, "with a tenant"),
        (&stranger, "payment.charge", charge, 403, "`inventory` is no caller"),
        (&key, "payment%20charge", charge, 400, "cannot name a message"),
        (&key, "payment.charge", "{", 400, "cannot decode the body"),
        (&key, "payment.charge", &large, 413, "limit of 4096 bytes"),
    ] {
        let headers: &[_] = if key.is_empty() { &[] } else { &[("x-api-key", key)] };
        let got = served.send(&format!("POST /catga/call/{name}"), headers, body).await.problem();
        assert!(got.0 == status && got.1.contains(cause), "{cause}: {got:?}");
    }
    assert_eq!(served.node.position(), before);
}

#[tokio::test]
async fn routes_that_do_not_fit_the_exports_are_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = store::add_to(payments()).start().await.expect("it starts");
    let at_the_path = routes(&dir).0.route("/catga/call/{other}", post::<Draw>());
    let keys = ApiKeys::in_file(dir.path().join("keys.toml")).expect("it is valid");
    for (routes, cause) in [
        (Routes::new(""), "add `Routes::exports`"),
        (Routes::new("").exports(), "add `Routes::callers`"),
        (Routes::new("").callers(keys.prefix("app:")).exports(), "the prefix `app:` is reserved"),
        (at_the_path, "/catga/call/{name}"),
    ] {
        let error = routes.into_router(node.clone()).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn no_user_has_the_id_of_an_application_on_a_node_with_calls() {
    let by_principal = |routes: Routes| {
        routes.principal(|headers| Some(headers.get("x-user")?.to_str().ok()?.to_owned()))
    };
    let kinds: [fn(Routes) -> Routes; 2] =
        [|routes| routes.callers(store::by_header), by_principal];
    for (kind, has_calls) in kinds.into_iter().flat_map(|kind| [(kind, true), (kind, false)]) {
        let import = has_calls.then(|| Import::new("payments", MemoryCalls::new().of("orders")));
        let builder = import.into_iter().fold(store::builder(), catga::Builder::import);
        let routes = kind(Routes::new("").route("/me", get::<WhoAmI>()));
        let served = Served::start_with(builder, routes, |server| server).await;
        let status = async |user| served.get("/me", &[("x-user", user)]).await.status;
        assert_eq!(status("apple").await, 200);
        assert_eq!(status("app:orders").await, if has_calls { 403 } else { 200 });
    }
}
