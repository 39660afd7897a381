//! `catga call` and `catga contract`, over HTTP and NATS.

use std::error::Error;
use std::io::Write;
use std::process::{Command, Stdio};

use catga::applications::{Export, NatsCalls};
use catga::http::{ApiKeys, Principal};
use catga::prelude::*;
use catga::{Context, Routes};

use crate::serving::serve;
use crate::visits::{CountVisit, Counted, Counter, Visits};

#[derive(Query, Serialize, Deserialize)]
#[query(name = "caller.get", version = 2, reply = String)]
struct WhoAmI {}

/// It has no `Tx`, and cannot say whether it has had its effect.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.send")]
struct SendMail {}

contract! { VisitsApi: CountVisit, WhoAmI, SendMail }

struct Desk;

#[service]
impl Desk {
    async fn who(&self, _: WhoAmI) -> Answer<String> {
        Ok(Context::current().qualified_principal().unwrap_or_default().to_string())
    }

    async fn mail(&self, _: SendMail) -> Answer<()> {
        Err(Fault::new(catga::FaultCode::InDoubt, "the mail server has hung up").into())
    }
}

fn visits() -> catga::Builder {
    let builder = Catga::builder().separate_tenants().shared_by_tenants::<Visits>();
    builder.service(|_| Counter).service(|_| Desk)
}

fn export() -> Export {
    Export::new().contract::<VisitsApi>().events::<(Counted,)>().trusted_caller("tours")
}

/// Runs the words of `line` with one variable. Returns the exit code, a blank, and all output.
fn run(line: &str, (variable, value): (&str, &str), input: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_catga"));
    command.env_clear().env(variable, value).args(line.split(' '));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads");
    let output = child.wait_with_output().expect("it ends");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    format!("{} {}", output.status.code().expect("it exits"), text.trim())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_called_over_http_and_nats() -> Result<(), Box<dyn Error>> {
    let (dir, nats) = (tempfile::tempdir()?, catga_servers::Nats::start("")?);
    let file = dir.path().join("keys.toml");
    let key = ApiKeys::add(&file, &Principal::new("tours").with_grants(["catga:application"]))?;
    let on_nats = export().over(NatsCalls::new(nats.url(), "visits"));
    let node = visits().export(export()).export(on_nats).start().await?;
    let url = serve(&node, Routes::new("").callers(ApiKeys::in_file(&file)?).exports()).await;
    let http =
        |line: &str, input| run(&format!("{line} --url {url}"), ("CATGA_API_KEY", &key), input);
    let nats = |line: &str| run(&format!("{line} --as tours"), ("Nats__Url", &nats.url()), "");

    let count = r#"call visits visit.count {"page":"home"}"#;
    assert_eq!(http(&format!("{count} --key k"), ""), "0 1");
    assert_eq!(http("call visits visit.count -", "\u{feff}{\"page\": \"home\"}\r\n"), "0 2");
    assert_eq!(nats(count), "0 3");
    assert_eq!(nats(&format!("{count} --key k")), "0 1");
    assert_eq!(http("call visits caller.get", ""), r#"0 "app:tours""#);
    assert_eq!(nats("call visits caller.get --principal zoë --tenant a%b"), r#"0 "zoë (a%b)""#);
    let contract = http("contract show visits", "");
    assert!(
        ["visit.count ", "query", "visit.counted"].iter().all(|it| contract.contains(it)),
        "{contract}"
    );

    let without_key = run(&format!("{count} --url {url}"), ("OTHER", ""), "");
    let wrong_key = run(&format!("{count} --url {url} -o json"), ("CATGA_API_KEY", "catga_0"), "");
    for (text, code, cause) in [
        (http("call visits mail.send --key m", ""), '1', "repeat it with --key=m"),
        (http("call visits mail.send", ""), '1', "the outcome is unknown"),
        (http("call visits visit.count {", ""), '1', "is not JSON"),
        (http("call visits visit.count", ""), '1', "missing field `page`"),
        (http("call visits visit.cuont", ""), '1', r#""visit.count""#),
        (http("call visits caller.get --message-version 3", ""), '1', "upgrade the callee"),
        (nats("contract show shop -o json"), '1', r#""code":"unreachable""#),
        (without_key, '1', "set CATGA_API_KEY"),
        (wrong_key, '1', r#""code":"unauthorized""#),
        (run(count, ("OTHER", ""), ""), '2', "--url"),
    ] {
        assert!(text.starts_with(code) && text.contains(cause), "{cause}: {text}");
        assert_eq!(text.contains("repeat it"), text.contains("outcome is unknown"), "{text}");
    }
    Ok(())
}
