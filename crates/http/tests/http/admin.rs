//! The routes for operators.

use std::net::SocketAddr;
use std::sync::Arc;

use catga::admin::Backups;
use catga::{Limits, OnDisk};
use catga_http::{AdminToken, AdminTokenError, Routes, ServeError, Server, post};
use serde_json::{Value, json};

use crate::order_routes::{CancelOrder, Gate, builder, node, routes};
use crate::pages::check_references;
use crate::serving::{Serving, serve, serve_routes};
use crate::stream::{body, rest, status};

pub(crate) const TOKEN: &str = "0123456789abcdef0123456789abcdef";

pub(crate) fn token() -> AdminToken {
    AdminToken::new(TOKEN).expect("it is long enough")
}

const ROUTES: [(&str, &str); 3] = [
    ("DELETE", "/cluster/members/node1"),
    ("POST", "/cluster/members/node1/promote"),
    ("POST", "/cluster/members/node1/lead"),
];

const BACKUP: (&str, &str) = ("POST", "/cluster/backup");

#[tokio::test]
async fn a_route_at_a_path_for_operators_prevents_the_start() {
    for (path, why) in [
        ("/cluster/people/rotate", "is reserved for the server"),
        ("/cluster/people/{orderId}/erase", "conflicts with `/cluster/people/{person}/erase`"),
    ] {
        let (node, _) = node(Limits::default()).await;
        let server = Server::new(node, Routes::new("Shop").route(path, post::<CancelOrder>()))
            .listen(SocketAddr::from(([127, 0, 0, 1], 0)))
            .admin(token())
            .drain_on(std::future::ready(()));
        let Err(ServeError::Routes(error)) = server.run().await else {
            panic!("the server has accepted {path}");
        };
        assert!(error.to_string().contains(&format!("the path `{path}` {why}")), "{error}");
    }
}

#[tokio::test]
async fn without_a_token_there_are_no_routes_for_operators() {
    let serving = serve(Limits::default(), |server| server).await;
    let header = format!("authorization: Bearer {TOKEN}\r\n");
    for (method, path) in ROUTES.into_iter().chain([BACKUP]) {
        let answer = serving.ask(&format!("{method} {path}"), &header).await;
        assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
    }
}

#[tokio::test]
async fn routes_for_operators_require_the_token() {
    let serving = serve(Limits::default(), |server| server.admin(token())).await;
    let wrong = [
        String::new(),
        "authorization: Bearer \r\n".to_owned(),
        format!("authorization: Bearer {TOKEN}0\r\n"),
        format!("authorization: Bearer {}\r\n", &TOKEN[1..]),
        format!("authorization: Basic {TOKEN}\r\n"),
        format!("authorization: {TOKEN}\r\n"),
    ];
    for (method, path) in ROUTES {
        for header in &wrong {
            let answer = serving.ask(&format!("{method} {path}"), header).await;
            assert!(answer.starts_with("HTTP/1.1 401 "), "{answer}");
            assert!(answer.contains("www-authenticate: Bearer"), "{answer}");
            assert!(!answer.contains(TOKEN), "{answer}");
        }
        // A node without peers has no members to change.
        for scheme in ["Bearer ", "bearer   ", "BEARER \t"] {
            let header = format!("authorization: {scheme}{TOKEN}\r\n");
            let answer = serving.ask(&format!("{method} {path}"), &header).await;
            assert!(answer.starts_with("HTTP/1.1 409 "), "{answer}");
            assert!(answer.contains("belongs to no cluster"), "{answer}");
        }
    }
}

/// Requests a backup. Returns the status and the body of the response.
async fn back_up(serving: &Serving, header: &str) -> (u16, Value) {
    let answer = serving.ask("POST /cluster/backup", header).await;
    (status(&answer), body(&answer))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_makes_backups_in_the_configured_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    let start = async |data: &str, backups: Option<Backups>| {
        let gate = Arc::new(Gate::default());
        let node = builder(Limits::default(), gate.clone()).data_dir(dir.path().join(data));
        let node = node.start().await.expect("it starts");
        let with = |server: Server| match backups {
            Some(backups) => server.admin(token()).backups(backups),
            None => server.admin(token()),
        };
        serve_routes(node, gate, routes(), with).await
    };
    let right = format!("authorization: Bearer {TOKEN}\r\n");
    let serving = start("data", Some(Backups::new(&backups).keep(2))).await;
    let (status, problem) = back_up(&serving, "").await;
    assert_eq!((status, &problem["code"]), (401, &"unauthorized".into()), "{problem}");
    let made = std::fs::read_dir(&backups).expect("it is created at start").count();
    assert_eq!(made, 0);

    let (status, made) = back_up(&serving, &right).await;
    assert_eq!((status, &made["number"], &made["cluster"]), (201, &1.into(), &"".into()), "{made}");
    assert!(made["bytes"].as_u64() > Some(100) && made["position"].is_string(), "{made}");
    let (status, again) = back_up(&serving, &right).await;
    assert_eq!((status, &again["newPieces"], &again["newBytes"]), (201, &0.into(), &0.into()));
    back_up(&serving, &right).await;
    let list = catga::tools::backups(&backups).expect("backups");
    assert_eq!(list.into_keys().collect::<Vec<_>>(), [2, 3]);

    let lock = std::fs::File::open(backups.join("lock")).expect("it is there");
    lock.try_lock().expect("the lock is free");
    let (status, problem) = back_up(&serving, &right).await;
    assert_eq!(status, 409, "{problem}");
    assert!(problem["detail"].as_str().expect("a text").contains("are in use"), "{problem}");
    drop(lock);
    // The data directory of another node is in use.
    let serving = start("other", Some(Backups::new(dir.path().join("data")))).await;
    let (status, problem) = back_up(&serving, &right).await;
    assert_eq!(status, 409, "{problem}");

    // A path below a file cannot be created.
    let file = dir.path().join("file");
    std::fs::write(&file, "").expect("written");
    let below = file.join("backups");
    let serving = start("fourth", Some(Backups::new(&below))).await;
    let (status, problem) = back_up(&serving, &right).await;
    let code = (&problem["code"], &problem["retryable"]);
    assert_eq!((status, code), (500, (&"backup-failed".into(), &true.into())), "{problem}");
    let detail = problem["detail"].as_str().expect("a text");
    let names = format!("in {}, which BACKUP_DIR ", below.display());
    assert!(detail.contains(&names) && detail.contains("(os error 20)"), "{detail}");
    let is_reported =
        async || serving.ask("GET /health", &right).await.contains("backups-unusable");
    assert!(is_reported().await);
    std::fs::remove_file(&file).and_then(|()| std::fs::create_dir_all(&below)).expect("repaired");
    assert_eq!((back_up(&serving, &right).await.0, is_reported().await), (201, false));

    let serving = start("third", None).await;
    let (status, problem) = back_up(&serving, &right).await;
    assert_eq!(status, 404, "{problem}");
    assert!(problem["detail"].as_str().expect("a text").contains("BACKUP_DIR"), "{problem}");
    let serving = serve(Limits::default(), |it| it.admin(token()).backups(&backups)).await;
    let (status, problem) = back_up(&serving, &right).await;
    assert_eq!(status, 409, "{problem}");
    assert!(problem["detail"].as_str().expect("a text").contains("nothing on disk"), "{problem}");
}

async fn described(serving: &Serving) -> Value {
    body(&serving.ask("GET /openapi.json", "").await)
}

#[tokio::test]
async fn openapi_describes_the_routes_for_operators() {
    let without = described(&serve(Limits::default(), |server| server).await).await;
    let serving = serve(Limits::default(), |server| server.admin(token())).await;
    let document = described(&serving).await;
    check_references(&document, &document);
    for (method, path) in ROUTES.into_iter().chain([BACKUP]) {
        let path = path.replace("node1", "{name}");
        assert!(without["paths"][&path].is_null(), "{path}");
        let operation = &document["paths"][&path][method.to_lowercase()];
        assert_eq!(operation["security"], json!([{"operators": []}]), "{method} {path}");
        let refused = &operation["responses"]["4XX"]["content"]["application/problem+json"];
        assert_eq!(refused["schema"]["$ref"], "#/components/schemas/Problem", "{method} {path}");
        assert!(operation["responses"]["5XX"].is_object(), "{method} {path}");
        let mut parameters = operation["parameters"].as_array().expect("parameters").iter();
        let name = parameters.find(|it| it["in"] == "path");
        assert_eq!(name.map(|it| &it["name"]), path.contains('{').then_some(&json!("name")));
    }
    let remove = &document["paths"]["/cluster/members/{name}"]["delete"];
    assert_eq!(remove["operationId"], "RemoveMember");
    let done = &remove["responses"]["204"];
    assert!(done.is_object() && done["content"].is_null(), "{done}");
    let made = &document["paths"]["/cluster/backup"]["post"]["responses"]["201"];
    let schema = &made["content"]["application/json"]["schema"];
    assert_eq!(schema, &json!({"$ref": "#/components/schemas/BackupMade"}));
    assert_eq!(
        document["components"]["schemas"]["BackupMade"]["required"],
        json!([
            "number",
            "position",
            "at",
            "cluster",
            "node",
            "pieces",
            "bytes",
            "newPieces",
            "newBytes",
            "lacking"
        ])
    );
}

fn echo(header: &str) -> String {
    let head = "POST /operators/echo HTTP/1.1\r\nhost: x\r\nconnection: close\r\n";
    format!("{head}content-type: application/json\r\ncontent-length: 2\r\n{header}\r\n{{}}")
}

#[tokio::test]
async fn a_route_of_the_program_can_require_the_token() {
    let operator = format!("authorization: Bearer {TOKEN}\r\n");
    let without = serve(Limits::default(), |server| server).await;
    let answer = rest(&mut without.say(&echo(&operator)).await).await;
    assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
    let described = without.ask("GET /openapi.json", "").await;
    assert!(!described.contains("EchoForOperators") && !described.contains("security"));

    let serving = serve(Limits::default(), |server| server.admin(token())).await;
    for header in ["", "authorization: Bearer \r\n", "authorization: Bearer guessed\r\n"] {
        let answer = rest(&mut serving.say(&echo(header)).await).await;
        assert!(answer.starts_with("HTTP/1.1 401 "), "{answer}");
        assert!(answer.contains("www-authenticate: Bearer"), "{answer}");
        assert!(answer.contains("application/problem+json"), "{answer}");
    }
    let answer = rest(&mut serving.say(&echo(&operator)).await).await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.contains("deadline_ms"), "{answer}");
    let described = serving.ask("GET /openapi.json", "").await;
    assert!(described.contains(r#""security":[{"operators":[]}]"#), "{described}");
    assert!(described.contains(r#""operators":{"scheme":"bearer","type":"http"}"#), "{described}");
    let metrics = serving.ask("GET /metrics", "").await;
    let counted = r#"route="/operators/echo",status="401""#;
    assert!(metrics.contains(counted), "{metrics}");
}

#[test]
fn a_short_token_is_rejected_and_no_token_is_shown() {
    let short = AdminToken::new("  0123456789abcde \n").expect_err("15 bytes");
    assert!(matches!(short, AdminTokenError::TooShort(15)), "{short}");
    assert!(!format!("{:?}", token()).contains("01234"));
}

#[cfg(unix)]
#[test]
fn a_token_file_is_created_once_and_only_for_its_owner() {
    use std::os::unix::fs::PermissionsExt;

    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("data").join("admin-token");
    AdminToken::kept_in(&path).expect("it is made");
    let made = std::fs::read_to_string(&path).expect("it is there");
    assert_eq!(made.trim().len(), 64, "{made}");
    let mode = std::fs::metadata(&path).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    AdminToken::kept_in(&path).expect("it is read");
    assert_eq!(std::fs::read_to_string(&path).expect("it is there"), made);
    // Editors may add a byte-order mark.
    std::fs::write(&path, format!("\u{feff}{}\r\n", "t".repeat(15))).expect("it is written");
    let why = AdminToken::kept_in(&path).expect_err("15 bytes");
    assert!(matches!(why, AdminTokenError::TooShort(15)), "{why}");
    std::fs::write(&path, "short").expect("it is written");
    let why = AdminToken::kept_in(&path).expect_err("it is too short").to_string();
    assert!(why.contains("at least 16"), "{why}");
    let nowhere = AdminToken::kept_in(dir.path()).expect_err("a directory").to_string();
    assert!(nowhere.contains(&*dir.path().display().to_string()), "{nowhere}");
}
