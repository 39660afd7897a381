//! Prints links to the dashboard, and lists and revokes their passes.

use std::time::Duration;

use catga_operator_api::passes::{NewPass, Pass, Role};
use catga_operator_api::who_am_i::WhoAmI;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use hyper::StatusCode;

use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{Reply, base_url, expect};
use crate::operator::{Target, encoded};
use crate::output::row;
use crate::{Done, Program};

const PAGE: &str = "/cluster/dashboard/";

const LIFETIME_MAX: Duration = Duration::from_hours(7 * 24);

/// The options of a link to the dashboard.
#[derive(Debug, Args)]
pub(crate) struct Link {
    /// What the holder may do. A viewer sees no data, a reader sees all, and an operator may also repair.
    #[arg(
        long, default_value = "operator", ignore_case = true,
        value_parser = PossibleValuesParser::new(["viewer", "reader", "operator"])
            .try_map(|role| role.to_ascii_lowercase().parse::<Role>())
    )]
    role: Role,
    /// The name under which the changes of the holder are logged [default: your user name].
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// How long the link works, at most 7d.
    #[arg(long = "for", value_name = "TIME", default_value = "12h", value_parser = lifetime)]
    lifetime: Duration,
    /// The address at which a browser reaches the nodes, if that is a proxy, such as https://ops.example/eu/shop.
    #[arg(long, value_parser = public_url)]
    url: Option<String>,
}

/// The commands for passes.
#[derive(Debug, Subcommand)]
pub(crate) enum PassesCommand {
    /// List the passes that work.
    List,
    /// Revoke a pass, so that its link works no longer.
    Revoke {
        /// Its id, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },
}

pub(crate) async fn print_link(program: &Program, link: Link, target: &Target) -> Done {
    let mut node = target.connect().await?;
    let about = node.send_as_operator(Call::get("/cluster/whoami")).await?;
    if about.status == StatusCode::NOT_FOUND {
        let why =
            "this node has no dashboard: it has no operator routes, or `--at` lacks their prefix";
        return Err(CommandError::new("no-route", why).into());
    }
    if !expect(about, StatusCode::OK)?.reply::<WhoAmI>()?.has_page {
        let why = "this node does not serve the dashboard: `http.dashboard` is false, the program lacks the feature \
                   `dashboard` of `catga`, or one of its routes hides /cluster/dashboard/";
        return Err(CommandError::new("no-route", why).into());
    }
    let Link { role, name, lifetime, url } = link;
    let name = name
        .or_else(|| ["USER", "USERNAME"].iter().find_map(|variable| std::env::var(variable).ok()));
    let name = name.unwrap_or_default();
    let seconds = lifetime.as_secs();
    let path = format!("/cluster/passes?role={role}&seconds={seconds}&name={}", encoded(&name));
    let created = node.request(Call::post(path, &()), StatusCode::CREATED).await?;
    let Reply { body: NewPass { pass, details }, mut json } = created.reply()?;
    let base = url.map_or_else(|| base_url(&node.at), Ok)?;
    let link = format!("{base}{PAGE}#pass={pass}");
    json["link"] = link.as_str().into();
    target.output.write(&json, || describe(program, &link, &details))
}

fn describe(program: &Program, link: &str, pass: &Pass) -> String {
    let Pass { id, name, role, expires_at: end, .. } = pass;
    let local = if pass.is_local {
        "\nThe cluster cannot record the pass now, so it works only at this node, and ends with its process."
    } else {
        ""
    };
    format!(
        "{link}\n\nThe link logs in as {name} with the role {role}, until {end}. Treat it as a password.{local}\n\
         To end it earlier: {} passes revoke {id}",
        program.name
    )
}

pub(crate) async fn run(command: PassesCommand, target: &Target) -> Done {
    match command {
        PassesCommand::List => {
            let row = |pass: &Pass| row!(pass; id, name, role, expires_at, is_local);
            target.list("/cluster/passes", "passes", row).await
        }
        PassesCommand::Revoke { id } => {
            let call = Call::delete(format!("/cluster/passes/{}", encoded(id.trim())));
            target.change(call, &format!("pass {id} is revoked")).await
        }
    }
}

/// Parses a time as the settings do, or a number of days.
fn lifetime(text: &str) -> Result<Duration, &'static str> {
    let days = text.trim().strip_suffix('d').and_then(|days| days.parse::<u16>().ok());
    let time = days.map(|days| Duration::from_hours(24 * u64::from(days)));
    time.or_else(|| catga_config::parse_duration(text))
        .filter(|time| (Duration::from_secs(1)..=LIFETIME_MAX).contains(time))
        .ok_or("it must be a time from 1s to 7d, such as 30m or 12h")
}

/// Accepts the address of the nodes, or that of the page.
fn public_url(text: &str) -> Result<String, &'static str> {
    let url = text.trim().trim_end_matches('/');
    let url = url.strip_suffix(PAGE.trim_end_matches('/')).unwrap_or(url);
    let is_valid = ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme))
        && !url.contains(|char: char| char.is_whitespace() || ['?', '#'].contains(&char));
    let expected = "it must be a URL without `?` and `#`, such as https://ops.example/eu/shop";
    is_valid.then(|| url.to_owned()).ok_or(expected)
}
