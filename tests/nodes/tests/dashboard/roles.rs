//! What each role may do and see. The tests walk the OpenAPI document, so they cover each new route.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga::http::{Role, Routes, post};
use catga::prelude::*;
use catga::status::{Finding, SagaState};
use catga::utoipa::{self, ToSchema};
use catga::{Builder, Context, Limits};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::fixture::{Client, Site};

/// It is in every key, payload, principal, tenant, tag, step name, error text and finding.
const MARKER: &str = "zqmarker";

const ROLES: [Role; 3] = [Role::Viewer, Role::Reader, Role::Operator];

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "note.write")]
struct Write {
    text: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.refuse", error = Refused)]
struct Refuse {
    text: String,
    is_fault: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "note.publish", error = Refused)]
struct Publish {
    text: String,
    is_retried: bool,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Refused {
    #[error("cannot use {0}")]
    #[rejection(code = "note.refused")]
    Text(String),
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "note.written", stream = Note, key = text, tag = author)]
struct Written {
    text: String,
    author: String,
}

#[derive(Clone, Default, Serialize)]
struct Note {
    text: String,
}

#[aggregate(name = "note")]
impl Note {
    fn written(&mut self, event: &Written) {
        self.text.clone_from(&event.text);
    }
}

struct Notes(Arc<VirtualHost>);

#[service]
impl Notes {
    /// It is slow, and its stream is hot.
    async fn write(&self, cmd: Write, tx: &mut Tx) -> Answer<()> {
        let Write { text } = cmd;
        tx.load::<Note>(&text).await?;
        self.0.sleep(Duration::from_millis(1100)).await;
        tx.append(Written { text: text.clone(), author: text.clone() });
        tx.send(Refuse { text: text.clone(), is_fault: false });
        tx.send(Refuse { text: text.clone(), is_fault: true }).named(&text);
        Ok(())
    }

    async fn refuse(&self, cmd: Refuse, _tx: &mut Tx) -> Answer<(), Refused> {
        Err(if cmd.is_fault {
            Fault::invalid(cmd.text).into()
        } else {
            Refused::Text(cmd.text).into()
        })
    }

    /// Its step fails for ever, or it is stuck.
    async fn publish(&self, cmd: Publish, saga: &Saga) -> Answer<(), Refused> {
        let Publish { text, is_retried } = cmd;
        let call = || async {
            match is_retried {
                true => Answer::<(), Refused>::Err(Fault::internal(MARKER).into()),
                false => Ok(()),
            }
        };
        saga.run(&text, call).compensate(Refuse { text: text.clone(), is_fault: false }).await?;
        Err(Refused::Text(text).into())
    }

    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, event: &Written) -> Result<(), String> {
        Err(event.text.clone())
    }

    #[subscriber(name = "cache", each = "node", from = "start")]
    async fn cache(&self, event: &Written) -> Result<(), String> {
        Err(event.text.clone())
    }
}

fn notes(host: &Arc<VirtualHost>) -> Builder {
    let (mut limits, host) = (Limits::default(), host.clone());
    limits.delivery_attempts = 1;
    Catga::builder().limits(limits).service(|_| Notes(host))
}

fn routes() -> Routes {
    Routes::new("Notes").history::<Note>().route("/notes", post::<Write>().for_operators())
}

/// An operation of the OpenAPI document.
struct Operation {
    method: String,
    template: String,
    least: Option<Role>,
    query: Vec<String>,
}

impl Operation {
    /// Those that need the admin token.
    async fn all(client: &Client) -> Vec<Self> {
        let document = client.json("/openapi.json").await;
        assert_eq!(
            document["components"]["securitySchemes"]["dashboardPass"]["name"],
            "Catga-Pass"
        );
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let mut all = Vec::new();
        for (template, methods) in document["paths"].as_object().expect("paths") {
            for (method, operation) in methods.as_object().expect("methods") {
                let security = list(&operation["security"]);
                let least = security.iter().find_map(|it| it["dashboardPass"][0].as_str());
                let query =
                    list(&operation["parameters"]).into_iter().filter(|it| it["in"] == "query");
                all.extend((!security.is_empty()).then(|| Self {
                    method: method.to_uppercase(),
                    template: template.clone(),
                    least: least.map(|role| role.parse().expect("a role")),
                    query:
                        query.map(|it| it["name"].as_str().expect("a name").to_owned()).collect(),
                }));
            }
        }
        all
    }

    fn path(&self) -> String {
        let fill = |segment| match str::strip_prefix(segment, '{') {
            Some(name) => values(name.trim_end_matches('}'))[0],
            None => segment,
        };
        self.template.split('/').map(fill).collect::<Vec<_>>().join("/")
    }

    /// The path alone, and with each parameter.
    fn targets(&self) -> Vec<String> {
        let (path, mut targets) = (self.path(), vec![self.path()]);
        for name in &self.query {
            targets.extend(values(name).iter().map(|value| format!("{path}?{name}={value}")));
        }
        targets
    }
}

/// The values that find the planted data.
fn values(parameter: &str) -> &'static [&'static str] {
    match parameter {
        "subscriber" => &["mail"],
        "command" => &["note.publish"],
        "category" => &["note"],
        "group" => &["cause"],
        "state" => &["stuck", "running", "ended", "dead-letter"],
        "select" => &["commands:subject:part", "faults:subject:part", "lag:subject:part"],
        "limit" | "points" | "seconds" => &["1", "60"],
        "changes" | "origins" | "backwards" | "failed" => &["true"],
        _ => &[MARKER],
    }
}

#[test]
fn each_operator_route_refuses_the_roles_below_its_own() {
    run(1, async |host| {
        let site = Site::one(&host, notes(&host), routes()).await;
        let mut operations = Operation::all(&site[0]).await;
        // It ends the pass, and changes nothing else.
        let is_logout = |it: &Operation| it.template == "/cluster/logout";
        operations.sort_by_key(is_logout);
        for role in ROLES {
            let client = site[0].as_role(role).await;
            for operation @ Operation { method, template, least, .. } in &operations {
                let reply = client.send(method, &operation.path(), None).await;
                let is_refused = reply.status == 401 || reply.json["code"] == "role-too-low";
                let is_admitted = least.is_some_and(|least| least <= role);
                assert_eq!(is_refused, !is_admitted, "{role}: {method} {template}: {}", reply.text);
                assert!(is_refused || reply.headers["cache-control"] == "private, no-store");
            }
        }
        for operation in &operations {
            let reply = site[0].anonymous().send(&operation.method, &operation.path(), None).await;
            assert_eq!(reply.status, 401, "{}", operation.template);
        }
        let is_change =
            |it: &&Operation| it.method != "GET" && it.least.is_some() && !is_logout(it);
        let changes = operations
            .iter()
            .filter(is_change)
            .inspect(|it| assert_eq!(it.least, Some(Role::Operator)));
        let changes: BTreeSet<_> =
            changes.map(|it| format!("{} {}", it.method, it.template)).collect();
        let expected = [
            "DELETE /cluster/letters/{id}",
            "POST /cluster/letters/{id}/retry",
            "DELETE /cluster/pauses/{kind}/{name}",
            "DELETE /cluster/sends/{name}",
            "POST /cluster/pauses/{kind}/{name}",
            "POST /cluster/profile",
            "POST /cluster/run/{kind}/{name}",
            "POST /cluster/sagas/{command}/{key}/accept",
            "POST /cluster/sagas/{command}/{key}/cancel",
            "POST /cluster/sagas/{command}/{key}/retry",
            "POST /cluster/sagas/{command}/{key}/skip",
            "POST /cluster/sends/{name}/retry",
            "POST /cluster/subscribers/{subscriber}/resume",
            "POST /cluster/subscribers/{subscriber}/skip",
        ];
        assert_eq!(changes, expected.map(str::to_owned).into(), "the changes that a pass may make");
        let reader = site[0].as_role(Role::Reader).await;
        assert_eq!(
            reader.with_header("accept", "text/event-stream").get("/events").await.status,
            403
        );
    });
}

#[test]
fn a_stranger_learns_neither_the_operator_nor_the_reason_of_a_pause() {
    run(1, async |host| {
        let site = Site::one(&host, notes(&host), routes()).await;
        let kind = catga::admin::Pausable::Subscriber;
        site.nodes[0].pauses().pause(kind, "mail", MARKER, MARKER).await.expect("paused");
        assert!(site[0].get("/cluster/nodes").await.text.contains(MARKER));
        assert!(site[0].anonymous().get("/health").await.text.contains("work-paused"));
        for path in ["/metrics", "/readyz", "/cluster/status", "/health"] {
            let text = site[0].anonymous().get(path).await.text;
            assert!(!text.contains(MARKER), "{path}: {text}");
        }
    });
}

#[test]
fn no_response_to_a_viewer_contains_data() {
    run(1, async |host| {
        let site = Site::three_quiet(&host, |_| notes(&host).separate_tenants(), routes).await;
        let (node, text) = (&site.nodes[0], || MARKER.to_owned());
        let finding = || Finding::new("notes-wrong", MARKER).with("note", MARKER);
        node.register_check(move || Some(vec![finding()]));
        let mut context = Context::default();
        context.principal = Some(MARKER.into());
        context.correlation = Some(MARKER.into());
        let writes = (0..3).map(|_| {
            node.send(Write { text: text() }).context(context.clone()).tenant(MARKER).into_future()
        });
        for written in join_all(writes).await {
            written.expect("written");
        }
        for is_retried in [false, true] {
            let refuse = node.send(Refuse { text: text(), is_fault: is_retried });
            refuse
                .context(context.clone())
                .key(MARKER.repeat(1 + usize::from(is_retried)))
                .await
                .expect_err("refused");
            let publish = node.send(Publish { text: text(), is_retried }).context(context.clone());
            let key = MARKER.repeat(1 + usize::from(is_retried));
            publish.key(key).deadline(Duration::from_secs(1)).await.expect_err("it fails or runs");
        }
        let kind = catga::admin::Pausable::Sends;
        node.pauses().pause(kind, "note.publish", MARKER, MARKER).await.expect("paused");
        let _lease = node.lease(MARKER).acquire().await.expect("granted");
        // The leader counts the jobs, and each node takes a sample.
        host.sleep(Duration::from_secs(21)).await;
        let stuck = node.sagas().get("note.publish", MARKER, Some(MARKER)).status().await;
        assert_eq!(stuck.expect("it has begun").summary.state, SagaState::Stuck);

        let operations = Operation::all(&site[0]).await;
        let reads = operations.iter().filter(|it| it.method == "GET" && it.least.is_some());
        let probes = ["/health", "/readyz", "/metrics", "/cluster/status"].map(str::to_owned);
        let targets: Vec<_> = reads.flat_map(Operation::targets).chain(probes).collect();
        let in_hex: String = MARKER
            .bytes()
            .flat_map(|byte| [byte >> 4, byte & 15])
            .map(|digit| char::from_digit(digit.into(), 16).expect("a digit"))
            .collect();
        let (mut found, mut answered) = (Vec::new(), Vec::new());
        // The reader goes first, so that each cache has the data.
        for role in [Role::Reader, Role::Viewer] {
            let (client, mut with_data) = (site[0].as_role(role).await, Vec::new());
            for target in &targets {
                let reply = client.get(target).await;
                answered.extend((role == Role::Viewer && reply.status == 200).then_some(target));
                let all = format!("{:?} {}", reply.headers, reply.text);
                if all.contains(MARKER) || all.contains(&in_hex) {
                    with_data.push((target.as_str(), reply.text));
                }
            }
            found.push(with_data);
        }
        assert_eq!(json!(found[1]), json!([]), "a viewer sees data");
        // An error would hide what a route shows.
        let is_shown = |it: &&Operation| it.method == "GET" && it.least == Some(Role::Viewer);
        for operation in operations.iter().filter(is_shown) {
            let is_answered = operation.targets().iter().any(|target| answered.contains(&target));
            assert!(is_answered, "a viewer gets only errors at {}", operation.template);
        }
        for target in [
            "/health",
            "/cluster/nodes",
            "/cluster/sagas?group=cause",
            "/cluster/sends",
            "/cluster/leases",
            "/cluster/letters",
            "/cluster/letters/causes",
            "/cluster/subscribers",
            "/cluster/slow",
            "/cluster/hot-streams",
            "/cluster/history/events",
        ] {
            assert!(
                found[0].iter().any(|(it, _)| *it == target),
                "a reader sees no data at {target}"
            );
        }
    });
}
