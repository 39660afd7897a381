//! Judges the OpenAPI document of a server by `openapi-spec-validator`, and the server by `schemathesis`.

mod example;

use std::fmt::Write as _;
use std::fs;
use std::process::Stdio;

use anyhow::{Result, ensure};
use serde_json::Value;

pub use self::example::Example;
use crate::http::get;
use crate::pip::Requirements;
use crate::program::private_directory;

pub(crate) const TOOLS: Requirements =
    Requirements { name: "openapi-tools", pinned: include_str!("openapi/requirements.txt") };

const DOCUMENT: &str = "openapi.json";

const VALIDATOR: [&str; 2] = ["openapi_spec_validator", DOCUMENT];

/// The tag of the built-in routes.
const BUILT_IN: &str = "cluster";

/// What `schemathesis` does for all servers.
const SETTINGS: &str = r#"
seed = 1
max-redirects = 0
warnings = false
suppress-health-check = ["all"]
cache.enabled = false
analysis.constants.enabled = false
generation.database = "none"
generation.no-shrink = true
"#;

/// The answers to a valid request. A made-up `Catga-Position` is of another journal, and a key may come twice.
const STATUSES: [&str; 6] = ["2xx", "304", "404", "409", "412", "422"];

/// The file in which [`HOOKS`] notes the operation of each successful response.
const SUCCESSES: &str = "successes";

/// U+0085 is a space to `str::trim`, but not to the pattern `\S` with which the examples describe that check.
const HOOKS: &str = r#"
import schemathesis

@schemathesis.hook
def filter_body(context, body):
    return r"\x85" not in repr(body)

@schemathesis.hook
def after_call(context, case, response):
    if 200 <= response.status_code < 300:
        with open("successes", "a") as file:
            print(case.operation.definition.raw.get("operationId"), file=file)
"#;

/// The tests of the HTTP interface of a server on this machine.
#[derive(Debug)]
#[must_use = "it does nothing before `run`"]
pub struct ApiCheck {
    port: u16,
    /// The settings for single operations.
    exceptions: String,
    /// The settings that give a parameter its value in all operations.
    values: String,
    /// The answers that a valid request may get.
    statuses: Vec<String>,
    /// The operations that must succeed at least once.
    succeeding: Vec<&'static str>,
}

impl ApiCheck {
    /// For the server at this port of 127.0.0.1.
    pub fn of(port: u16) -> Self {
        Self {
            port,
            exceptions: String::new(),
            values: String::new(),
            statuses: STATUSES.map(str::to_owned).into(),
            succeeding: Vec::new(),
        }
    }

    /// Gives a parameter such as `path.slug` or `header.Authorization` this text or number in all operations.
    pub fn with_value(mut self, parameter: &str, value: &Value) -> Self {
        let _ = writeln!(self.values, "{}", setting(parameter, value));
        self
    }

    /// As [`with_value`](Self::with_value), for one operation.
    pub fn with_value_in(self, operation: &str, parameter: &str, value: &Value) -> Self {
        self.with_exception(operation, &setting(parameter, value))
    }

    /// Allows a further answer to a valid request, such as 401 for a guest.
    pub fn allowing_status(mut self, status: u16) -> Self {
        self.statuses.push(status.to_string());
        self
    }

    /// Demands a successful response of each of `operations`. Otherwise the tool may have judged only errors.
    pub fn with_success_of(mut self, operations: &[&'static str]) -> Self {
        self.succeeding.extend(operations);
        self
    }

    /// Allows 400 for a valid request of `operation`, whose `check` has a rule that a schema cannot express.
    pub fn with_own_rules(self, operation: &str) -> Self {
        self.with_exception(operation, "checks.positive_data_acceptance.enabled = false")
    }

    fn with_exception(mut self, operation: &str, exception: &str) -> Self {
        let _ = writeln!(
            self.exceptions,
            "[[operations]]\ninclude-operation-id = {operation:?}\n{exception}"
        );
        self
    }

    /// Validates the description of the routes of the program. Then sends them valid and invalid requests, and compares
    /// the responses with it. The long tier sends more, and tries each bound.
    ///
    /// # Errors
    /// With the report of the tool that has found a fault.
    pub fn run(&self) -> Result<()> {
        let document = without_built_in_routes(self.document()?);
        self.python(&document, &VALIDATOR)?;
        let examples = if is_long() { "100" } else { "10" };
        let successes =
            self.schemathesis(&document, &["--phases", "examples,fuzzing", "-n", examples])?;
        let mut missing = self.succeeding.clone();
        missing.retain(|operation| !successes.lines().any(|line| line == *operation));
        ensure!(missing.is_empty(), "no request has succeeded for {}", missing.join(", "));
        if is_long() {
            // For invalid requests too, this phase would take an invalid `Catga-Position` for a valid one.
            self.schemathesis(&document, &["--phases", "coverage", "-m", "positive"])?;
        }
        Ok(())
    }

    /// Validates the whole document, and compares the responses of the built-in `GET` routes with it.
    ///
    /// # Errors
    /// With the report of the tool that has found a fault.
    pub fn run_for_operators(&self, token: &str) -> Result<()> {
        let document = self.document()?;
        self.python(&document, &VALIDATOR)?;
        let checks = "not_a_server_error,status_code_conformance,content_type_conformance,\
                      response_headers_conformance,response_schema_conformance";
        let only = ["--include-tag", BUILT_IN, "--exclude-method-regex", "POST|PUT|DELETE"];
        let examples = if is_long() { "30" } else { "1" };
        let how = ["--phases", "fuzzing", "-m", "positive", "-n", examples, "--checks", checks];
        let credential = format!("Authorization: Bearer {token}");
        self.schemathesis(&document, &[&only[..], &how, &["-H", &credential]].concat()).map(drop)
    }

    fn document(&self) -> Result<Value> {
        Ok(serde_json::from_str(&get(self.port, "/openapi.json")?)?)
    }

    fn schemathesis(&self, document: &Value, options: &[&str]) -> Result<String> {
        let url = format!("http://127.0.0.1:{}", self.port);
        let run = ["schemathesis.cli", "run", DOCUMENT, "--url", &url];
        self.python(document, &[&run, options].concat())
    }

    /// `words` are a module and its arguments. Returns the text of [`SUCCESSES`].
    fn python(&self, document: &Value, words: &[&str]) -> Result<String> {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("schemathesis.toml"), self.settings())?;
        fs::write(dir.path().join(SUCCESSES), "")?;
        fs::write(dir.path().join("hooks.py"), HOOKS)?;
        fs::write(dir.path().join(DOCUMENT), document.to_string())?;
        let mut python = TOOLS.python()?;
        python.arg("-m").args(words).current_dir(&dir).stdin(Stdio::null());
        python.env("SCHEMATHESIS_HOOKS", "hooks.py");
        // It keeps tables of Unicode there, which take seconds to compute.
        python.env("HYPOTHESIS_STORAGE_DIRECTORY", private_directory().join("hypothesis"));
        let output = python.env("no_proxy", "127.0.0.1").env("PYTHONHASHSEED", "1").output()?;
        let [report, errors] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        ensure!(output.status.success(), "{} has failed:\n{report}{errors}", words[0]);
        Ok(fs::read_to_string(dir.path().join(SUCCESSES))?)
    }

    fn settings(&self) -> String {
        let Self { statuses, values, exceptions, .. } = self;
        let accepted = format!("checks.positive_data_acceptance.expected-statuses = {statuses:?}");
        format!("{SETTINGS}{accepted}\n{values}{exceptions}")
    }
}

/// The line of `schemathesis.toml` that gives `parameter` its value.
fn setting(parameter: &str, value: &Value) -> String {
    match parameter.strip_prefix("header.") {
        Some(header) => format!("headers.{header} = {value}"),
        None => format!("parameters.{parameter:?} = {value}"),
    }
}

/// They are the same on each server, and take most of the time of both tools.
fn without_built_in_routes(mut document: Value) -> Value {
    if let Some(paths) = document["paths"].as_object_mut() {
        let is_own = |operation: &Value| operation["tags"][0] != BUILT_IN;
        paths.retain(|_, path| path.as_object().is_none_or(|all| all.values().any(is_own)));
    }
    let mut needed = document["paths"].to_string();
    let mut unused = document["components"]["schemas"].as_object().cloned().unwrap_or_default();
    while let Some(name) = unused.keys().find(|it| needed.contains(&format!("/{it}\""))).cloned() {
        needed.extend(unused.remove(&name).map(|schema| schema.to_string()));
    }
    if let Some(schemas) = document["components"]["schemas"].as_object_mut() {
        schemas.retain(|name, _| !unused.contains_key(name));
    }
    document
}

/// As `catga_fuzz::by_tier`, which xtask would have to build.
fn is_long() -> bool {
    std::env::var_os("CATGA_LONG_TESTS").is_some()
}
