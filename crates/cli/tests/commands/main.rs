//! The binary `catga` against a node that serves HTTP, and against its data directory.

mod applications;
mod backups;
mod check;
mod event_lines;
mod hand_over;
mod incidents;
mod json_errors;
mod mounted;
mod new_program;
mod person_ids;
mod saga_commands;
mod search;
mod serving;
mod starter;
mod status;
mod usage;
mod visits;

use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga::admin::Backups;
use catga::http::{AdminToken, ApiKeys, Https, Server, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Limits, Personal, RootKeys, Routes};
use catga_cli::client::{Call, Client};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use self::serving::{TOKEN, WAIT, serve, wait_until_serving};
use self::visits::{CountVisit, Counted, Counter};

fn catga(arguments: &[&str], data: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_catga"));
    command.env_clear().env("DATA_DIR", data).env("ADMIN_TOKEN", TOKEN);
    command.args(arguments).output().expect("it runs")
}

#[test]
fn the_doctor_reports_an_engine_version_and_a_file_of_keys_that_prevent_the_start() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("keys.toml"), b"# Schl\xfcssel").expect("written");
    for (name, value, why) in [
        ("ENGINE_VERSION_MAX", "7", "set ENGINE_VERSION_MAX=8"),
        ("CATGA__HTTP__API_KEYS__FILE", "keys.toml", "save it as UTF-8"),
    ] {
        let mut doctor = Command::new(env!("CARGO_BIN_EXE_catga"));
        doctor.env_clear().env(name, value).current_dir(dir.path()).arg("doctor");
        let output = doctor.output().expect("it runs");
        let is_named = String::from_utf8_lossy(&output.stdout).contains(why);
        assert!(is_named && !output.status.success(), "{output:?}");
    }
}

/// The result of a command that succeeds, as JSON.
fn json_of(arguments: &[&str], data: &Path) -> Value {
    let output = catga(&[arguments, &["-o", "json"]].concat(), data);
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_looks_after_a_node_and_its_data() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let (data, backups) = (dir.path().join("data"), dir.path().join("backups"));
    let node = Catga::builder().service(|_| Counter).data_dir(&*data).start().await?;
    node.send(CountVisit { page: "home".into() }).await?;
    let (stop, stopped) = oneshot::channel::<()>();
    let server = Server::new(node.clone(), Routes::new("Visits"))
        .listen(([127, 0, 0, 1], 0).into())
        .admin(AdminToken::new(TOKEN)?)
        .backups(Backups::new(&*backups))
        .grace(Duration::ZERO)
        .drain_on(async { _ = stopped.await });
    let server = tokio::spawn(server.run());
    let at = wait_until_serving(&node).await;
    let at = ["--at", at];

    assert_eq!(json_of(&[&["status"], &at[..]].concat(), &data)["status"]["nodeId"], "node1");
    let members = json_of(&[&["members"], &at[..]].concat(), &data);
    assert_eq!(
        (members[0]["id"].as_str(), members.as_array().map(Vec::len)),
        (Some("node1"), Some(1))
    );
    let text = catga(&[&["status"], &at[..]].concat(), &data);
    let text = String::from_utf8(text.stdout)?;
    assert!(text.contains("Healthy") && text.contains(at[1]), "{text}");
    let https = catga(&["status", "--at", &at[1].replace("http:", "https:")], &data);
    assert!(String::from_utf8(https.stderr)?.contains("use http://"));
    let mut wrong = Command::new(env!("CARGO_BIN_EXE_catga"));
    wrong.env_clear().env("ADMIN_TOKEN", "that of another node").args(["sagas", "list"]).args(at);
    assert!(String::from_utf8(wrong.output()?.stderr)?.contains("is from ADMIN_TOKEN"));
    let rejected = catga(&[&["members", "remove", "node1"], &at[..]].concat(), &data);
    assert!(!rejected.status.success() && rejected.stdout.is_empty(), "{rejected:?}");
    assert!(String::from_utf8(rejected.stderr)?.starts_with("error: "));
    assert_eq!(json_of(&[&["backup"], &at[..]].concat(), &data)["number"], 1);

    // As if its volume was unmounted: nothing is written to the directory below.
    let away = dir.path().join("away");
    fs::rename(&backups, &away)?;
    for is_mount_point in [false, true] {
        if is_mount_point {
            fs::create_dir(&backups)?;
        }
        let rejected = catga(&[&["backup"], &at[..]].concat(), &data);
        assert!(String::from_utf8(rejected.stderr)?.contains("mount its volume again"));
    }
    fs::remove_dir(&backups)?;
    fs::rename(&away, &backups)?;

    let in_use = catga(&["verify"], &data);
    assert!(String::from_utf8(in_use.stderr)?.contains("in use"));
    stop.send(()).expect("the server runs");
    server.await??;
    assert!(json_of(&["verify"], &data).as_array().is_some_and(|files| !files.is_empty()));
    let dumped = String::from_utf8(catga(&["dump"], &data).stdout)?;
    assert!(dumped.contains("visit.counted"), "{dumped}");
    let backups = backups.to_str().expect("a text");
    let samples = dir.path().join("samples");
    let sample = ["events", "sample", backups, "--into", samples.to_str().expect("a text")];
    let sampled = json_of(&sample, &data);
    assert_eq!(
        (&sampled[0]["event"], &sampled[0]["isNew"]),
        (&"visit.counted".into(), &true.into())
    );
    let sample = fs::read_to_string(samples.join("visit.counted.v1.json"))?;
    assert!(sample.contains(r#""page": "home""#), "{sample}");
    let untyped = catga(&["events", "check"], &data);
    assert!(!untyped.status.success());
    assert!(String::from_utf8(untyped.stderr)?.contains("check BACKUP_DIR -- YOUR-PROGRAM"));
    assert_eq!(json_of(&["backups", backups], &data)[0]["node"], "node1");
    let into = dir.path().join("restored");
    let into = into.to_str().expect("a text");
    let restored = json_of(&["restore", backups, "--into", into, "--name", "node2"], &data);
    assert_eq!((&restored["node"], &restored["backup"]["number"]), (&"node2".into(), &1.into()));
    assert!(catga(&["doctor"], Path::new(into)).status.success());

    let stopped = data.to_str().expect("a text");
    let wrong = catga(&["restore", stopped, "--into", into, "--name", "node1"], &data);
    assert!(String::from_utf8(wrong.stderr)?.contains("`backup --stopped "));
    let back_up = ["backup", "--stopped", stopped, "--into", backups];
    let made = json_of(&back_up, &data);
    assert_eq!((&made["number"], &made["isAdded"]), (&2.into(), &true.into()));
    assert!(made["stopped"]["lastEntry"].as_u64() > Some(0), "{made}");
    let said = String::from_utf8(catga(&back_up, &data).stdout)?;
    assert!(said.contains("--which 3 --into NEW_DATA_DIR --name node1"), "{said}");
    assert!(!said.contains("WARNING"), "{said}");
    let elsewhere = dir.path().join("elsewhere");
    let misplaced = ["backup", "--stopped", stopped, "--into", elsewhere.to_str().expect("a text")];
    let said = String::from_utf8(catga(&misplaced, &data).stdout)?;
    assert!(said.contains("WARNING: `--into` had no backups"), "{said}");
    Ok(())
}

/// Fails at each event until it is repaired.
struct Greeter(Arc<AtomicBool>);

#[service]
impl Greeter {
    #[subscriber(name = "greet", each = "cluster", from = "start")]
    async fn greet(&self, event: &Counted) -> Result<(), String> {
        match self.0.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(format!("no answer for \"{}\" in 100 ms", event.page)),
        }
    }
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "guest.sign", reply = Signature)]
struct Sign {
    guest: u64,
    name: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "guest.signed", stream = Guest, key = guest)]
struct Signed {
    guest: u64,
    name: Personal<String>,
}

#[derive(Clone, Default)]
struct Guest;

#[aggregate(name = "guest")]
impl Guest {
    fn signed(&mut self, _event: &Signed) {}
}

#[derive(Serialize, Deserialize, ToSchema)]
struct Signature {
    #[schema(value_type = Option<String>)]
    name: Personal<String>,
}

struct GuestBook;

#[service]
impl GuestBook {
    async fn sign(&self, cmd: Sign, tx: &mut Tx) -> Answer<Signature> {
        let name = tx.numbered_person(&cmd.guest).await?.encrypt(&cmd.name)?;
        tx.append(Signed { guest: cmd.guest, name: name.clone() });
        Ok(Signature { name })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_erases_a_person() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data");
    let builder = Catga::builder().personal_data(RootKeys::random()).service(|_| GuestBook);
    let node = builder.data_dir(&*data).start().await?;
    let routes = Routes::new("Guests").route("/guests", post::<Sign>());
    let at = serve(&node, routes).await;
    let address = at.trim_start_matches("http://").replace("localhost", "127.0.0.1").parse()?;
    let mut client = Client::new(vec![address]);
    let sign = Sign { guest: 17, name: "Ann".to_owned() };
    let sign = Call::post("/guests", &sign).header("idempotency-key", "a-1");
    let signed = client.send(&sign).await?;
    assert_eq!(signed.json(), Some(json!({ "name": "Ann" })), "{signed:?}");

    let people = |arguments: &[&str]| catga(&[&["people", "--at", at], arguments].concat(), &data);
    let unknown = people(&["erase", "18", "--reason", "a letter"]);
    assert!(String::from_utf8(unknown.stderr)?.contains("no data of a person `18`"));
    assert!(!people(&["erase", "17", "--reason", " "]).status.success(), "it has no reason");
    let erased = people(&["erase", "17", "--reason", "a letter & more"]);
    assert_eq!(String::from_utf8(erased.stdout)?, "17 is erased\n");
    let rotated = people(&["rotate"]);
    assert_eq!(String::from_utf8(rotated.stdout)?, "0 keys are rotated\n");
    let again = client.send(&sign).await?;
    assert_eq!(again.json(), Some(json!({ "name": null })), "the recorded answer: {again:?}");
    node.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_delivers_dead_letters_again() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let (data, is_repaired) = (dir.path().join("data"), Arc::<AtomicBool>::default());
    let mut limits = Limits::default();
    limits.delivery_attempts = 1;
    let greeter = Greeter(Arc::clone(&is_repaired));
    let builder = Catga::builder().limits(limits).service(|_| Counter).service(|_| greeter);
    let node = builder.data_dir(&*data).start().await?;
    for page in ["home", "shop", "help"] {
        node.send(CountVisit { page: page.into() }).await?;
    }
    let at = serve(&node, Routes::new("Visits")).await;
    let letters = |arguments: &[&str]| {
        let arguments = [&["letters"], arguments, &["--at", at]].concat();
        catga(&arguments, &data)
    };
    let listed = || {
        let output = letters(&["list", "-o", "json"]);
        serde_json::from_slice::<Value>(&output.stdout).expect("a page")["items"].take()
    };
    WAIT.until("all have failed", || listed().as_array().is_some_and(|it| it.len() >= 3)).await;
    let causes = String::from_utf8(letters(&[]).stdout)?;
    assert!(causes.contains("no answer for \"…\" in # ms"), "{causes}");
    let stopped = letters(&["retry", "--cause", "no answer"]);
    let text = String::from_utf8(stopped.stdout)?;
    assert!(!stopped.status.success() && text.contains("stopped after 0 of 3"), "{text}");
    let unknown = letters(&["discard", "subscriber:greet:1-0-1.0"]);
    assert!(String::from_utf8(unknown.stderr)?.contains("1-0-1.0 is not a dead letter"));
    let first = listed()[0]["id"].as_str().map(str::to_owned).expect("an id");
    // Three streams have failed, so the subscriber probes with each dead letter.
    assert!(String::from_utf8(letters(&["discard", &first]).stdout)?.contains("--force"));
    assert!(letters(&["discard", "--force", &first]).status.success());
    is_repaired.store(true, Ordering::Relaxed);
    WAIT.until("one is gone", || listed().as_array().is_some_and(|it| it.len() <= 2)).await;
    let done = letters(&["retry", "--all", "--rate", "100"]);
    assert!(done.status.success(), "{done:?}");
    assert_eq!(listed(), Value::Array(Vec::new()));
    let missing = letters(&["retry", "subscriber:unknown:1-0-1.0"]);
    assert!(String::from_utf8(missing.stderr)?.contains("called `unknown`"));
    node.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_adds_a_key_and_looks_after_a_node_with_callers() -> Result<(), Box<dyn Error>>
{
    let dir = tempfile::tempdir()?;
    let (data, file) = (dir.path().join("data"), dir.path().join("keys.toml"));
    let add = [
        "keys",
        "create",
        "billing",
        "--grant",
        "a, catga:metrics,",
        "--file",
        &file.to_string_lossy(),
    ];
    let key = String::from_utf8(catga(&add, &data).stdout)?;
    assert!(fs::read_to_string(&file)?.contains(r#"grants = ["a", "catga:metrics"]"#));

    let node = Catga::builder().data_dir(&*data.join("node1")).start().await?;
    let routes = Routes::new("Visits").callers(ApiKeys::in_file(&file)?);
    let server = Server::new(node.clone(), routes)
        .listen(([127, 0, 0, 1], 0).into())
        .admin(AdminToken::of_node(&node).ok_or("no token")?)
        .drain_on(std::future::pending());
    tokio::spawn(server.run());
    let at = wait_until_serving(&node).await;
    let mut client = Client::new(vec![at.replace("http://localhost", "127.0.0.1").parse()?]);
    assert_eq!(client.send(&Call::get("/metrics")).await?.status, 401);
    assert_eq!(
        client.send(&Call::get("/metrics").header("x-api-key", key.trim())).await?.status,
        200
    );
    for command in ["status", "members"] {
        // It finds the token in the directory with the name of the node.
        let mut catga = Command::new(env!("CARGO_BIN_EXE_catga"));
        let output =
            catga.env_clear().env("DATA_DIR", &data).args([command, "--at", at]).output()?;
        assert!(output.status.success(), "{output:?}");
    }
    node.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_reaches_a_node_by_https() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let (file, own) =
        (dir.path().join("tls.pem"), rcgen::generate_simple_self_signed(["localhost".into()])?);
    fs::write(&file, own.cert.pem() + &own.signing_key.serialize_pem())?;
    let node = Catga::builder().start().await?;
    let server = Server::new(node.clone(), Routes::new("Visits"))
        .listen(([127, 0, 0, 1], 0).into())
        .tls(Https::from_files(&file, &file))
        .drain_on(std::future::pending());
    tokio::spawn(server.run());
    let at = wait_until_serving(&node).await;
    let error = |at: &str| String::from_utf8(catga(&["status", "--at", at], dir.path()).stderr);
    assert!(error(at)?.contains("set SSL_CERT_FILE"));
    assert!(error(&at.replace("https", "http"))?.contains("use https://"));
    let mut catga = Command::new(env!("CARGO_BIN_EXE_catga"));
    let output =
        catga.env_clear().env("SSL_CERT_FILE", &file).args(["status", "--at", at]).output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(())
}

#[test]
fn a_key_is_added_to_the_file_of_the_settings() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let add = |options: &[&str], variable: Option<&str>| {
        let mut catga = Command::new(env!("CARGO_BIN_EXE_catga"));
        catga.env_clear().envs(variable.map(|file| ("CATGA__HTTP__API_KEYS__FILE", file)));
        let output =
            catga.current_dir(dir.path()).args(["keys", "create", "a"]).args(options).output();
        output.expect("it runs").status.success()
    };
    let exists = |file: &str| dir.path().join(file).exists();
    assert!(!add(&[], Some("")) && !exists("keys.toml"));
    assert!(add(&[], None) && exists("keys.toml"));
    fs::write(dir.path().join("catga.toml"), "http.api_keys.file = 'file.toml'")?;
    assert!(add(&[], None) && exists("file.toml"));
    assert!(add(&[], Some("variable.toml")) && exists("variable.toml"));
    assert!(add(&["--file", "option.toml"], None) && exists("option.toml"));
    Ok(())
}

#[test]
fn the_command_line_says_where_options_and_scripts_belong() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let misplaced = catga(&["-o", "json", "status"], dir.path());
    assert_eq!(misplaced.status.code(), Some(2));
    assert!(String::from_utf8(misplaced.stderr)?.contains("'-o' comes after the command"));
    let help = catga(&["completions", "--help"], dir.path());
    assert!(String::from_utf8(help.stdout)?.contains("~/.bashrc"));
    Ok(())
}

#[test]
fn sql_prints_the_schema_whatever_the_settings_are() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("catga.toml"), "not TOML")?;
    let printed = String::from_utf8(catga(&["sql"], dir.path()).stdout)?;
    assert_eq!(printed, catga::bridges::POSTGRES_COMMANDS_SQL);
    Ok(())
}
