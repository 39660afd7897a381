use std::collections::BTreeMap;
use std::path::PathBuf;

use catga_host::{Environment, VariableError};

use super::{service, syntax};

/// The keywords of libpq 18, each with its variable if it has one.
const KEYWORDS: &[(&str, &str)] = &[
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("client_encoding", "PGCLIENTENCODING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("dbname", "PGDATABASE"),
    ("fallback_application_name", ""),
    ("gssdelegation", "PGGSSDELEGATION"),
    ("gssencmode", "PGGSSENCMODE"),
    ("gsslib", "PGGSSLIB"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("keepalives", ""),
    ("keepalives_count", ""),
    ("keepalives_idle", ""),
    ("keepalives_interval", ""),
    ("krbsrvname", "PGKRBSRVNAME"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("max_protocol_version", "PGMAXPROTOCOLVERSION"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION"),
    ("oauth_client_id", ""),
    ("oauth_client_secret", ""),
    ("oauth_issuer", ""),
    ("oauth_scope", ""),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("port", "PGPORT"),
    ("replication", ""),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("requiressl", "PGREQUIRESSL"),
    ("scram_client_key", ""),
    ("scram_server_key", ""),
    ("service", "PGSERVICE"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcompression", "PGSSLCOMPRESSION"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslkey", "PGSSLKEY"),
    ("sslkeylogfile", ""),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslpassword", ""),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslsni", "PGSSLSNI"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("tcp_user_timeout", ""),
    ("user", "PGUSER"),
    // Not of libpq. Supabase adds both to its strings; `supa` is only a label.
    ("pgbouncer", ""),
    ("supa", ""),
    // Of sqlx, whose URL a program shares with its node. It concerns only that driver.
    ("statement-cache-capacity", ""),
];

/// The parameters of a connection, from all their sources.
pub(crate) struct Parameters {
    /// Each value with the name under which it was given, which is its keyword or its variable.
    values: BTreeMap<&'static str, (Vec<u8>, &'static str)>,
    home: Option<PathBuf>,
}

/// Returns the keyword `name`; none if it is unknown.
pub(super) fn keyword(name: &str) -> Option<&'static str> {
    let name = match name {
        // The name of tokio-postgres.
        "keepalives_retries" => "keepalives_count",
        // The names of sqlx.
        "ssl-mode" => "sslmode",
        "ssl-root-cert" | "ssl-ca" => "sslrootcert",
        "ssl-cert" => "sslcert",
        "ssl-key" => "sslkey",
        name => name,
    };
    KEYWORDS.iter().map(|(keyword, _)| *keyword).find(|keyword| *keyword == name)
}

/// True if the variables of libpq name a server.
pub(crate) fn names_server(variables: &Environment) -> bool {
    ["PGHOST", "PGHOSTADDR", "PGSERVICE"].iter().any(|name| variables.is_set(name))
}

impl Parameters {
    /// Reads `text`, then its service, and then `variables`. The first that has a keyword counts. Blocks.
    pub(super) fn read(text: &str, variables: &Environment) -> Result<Self, String> {
        let text = catga_host::trimmed(text);
        let is_name = text.chars().all(|char| char.is_alphanumeric() || "_-.".contains(char));
        let pairs = match syntax::parse(text) {
            Some(pairs) => pairs?,
            // psql takes it for a database. Without those variables it is rather a mistake.
            None if is_name && names_server(variables) => {
                Vec::from_iter((!text.is_empty()).then(|| ("dbname", text.into())))
            }
            None => return Err(syntax::FORMS.to_owned()),
        };
        let mut given = Self { values: BTreeMap::new(), home: home(variables) };
        for (keyword, value) in pairs.into_iter().rev() {
            given.add(keyword, value, keyword)?;
        }
        given.add_variable("service", "PGSERVICE", variables)?;
        if let Some(name) = given.text("service")? {
            for (keyword, value) in service::read(name, given.in_home(service::FILE), variables)? {
                given.add(keyword, value, keyword)?;
            }
        }
        // From the end, so that PGSSLMODE counts before PGREQUIRESSL.
        for (keyword, variable) in KEYWORDS.iter().rev() {
            given.add_variable(keyword, variable, variables)?;
        }
        Ok(given)
    }

    fn add(
        &mut self,
        keyword: &'static str,
        value: Vec<u8>,
        name: &'static str,
    ) -> Result<(), String> {
        if value.contains(&0) {
            return Err(format!("`{name}` has a NUL character"));
        }
        let (keyword, value) = match keyword {
            "requiressl" if value.starts_with(b"1") => ("sslmode", "require".into()),
            "requiressl" => ("sslmode", "prefer".into()),
            _ => (keyword, value),
        };
        self.values.entry(keyword).or_insert((value, name));
        Ok(())
    }

    fn add_variable(
        &mut self,
        keyword: &'static str,
        variable: &'static str,
        variables: &Environment,
    ) -> Result<(), String> {
        if variable.is_empty() || self.values.contains_key(keyword) || !variables.is_set(variable) {
            return Ok(());
        }
        let value = match keyword {
            "password" => variables.shared_secret(variable),
            _ => variables.text(variable),
        };
        // Without the value, as all errors here.
        let hidden = |error| VariableError { value: String::new(), ..error }.to_string();
        self.add(keyword, value.map_err(hidden)?.unwrap_or_default().into(), variable)
    }

    /// The value of `keyword`. An empty one stands for the default.
    pub(super) fn bytes(&self, keyword: &str) -> Option<&[u8]> {
        self.values.get(keyword).map(|(value, _)| &**value).filter(|value| !value.is_empty())
    }

    pub(crate) fn text(&self, keyword: &str) -> Result<Option<&str>, String> {
        let text = self.bytes(keyword).map(str::from_utf8).transpose();
        text.map_err(|_| self.wrong(keyword, "is not UTF-8: write a `%` in a URL as `%25`"))
    }

    pub(crate) fn path(&self, keyword: &str) -> Result<Option<PathBuf>, String> {
        Ok(self.text(keyword)?.map(PathBuf::from))
    }

    pub(crate) fn number(&self, keyword: &str) -> Result<Option<i32>, String> {
        let number = self.text(keyword)?.map(|text| text.trim().parse()).transpose();
        number.map_err(|_| self.wrong(keyword, "must be a whole number"))
    }

    pub(crate) fn one_of(&self, keyword: &str, all: &[&str]) -> Result<Option<&str>, String> {
        match self.text(keyword)? {
            Some(value) if !all.contains(&value) => {
                Err(self.wrong(keyword, &format!("must be one of `{}`", all.join("`, `"))))
            }
            value => Ok(value),
        }
    }

    /// The path of `file` in the home directory of the user.
    pub(crate) fn in_home(&self, file: &str) -> Option<PathBuf> {
        Some(self.home.as_ref()?.join(file))
    }

    /// Names `keyword` as it was given, and its `problem`.
    pub(crate) fn wrong(&self, keyword: &str, problem: &str) -> String {
        format!("`{}` {problem}", self.values.get(keyword).map_or(keyword, |(_, name)| name))
    }
}

fn home(variables: &Environment) -> Option<PathBuf> {
    match variables.text("HOME") {
        Ok(Some(home)) => Some(home.into()),
        // A service of systemd may have no such variable.
        _ => std::env::var_os("HOME").is_none().then(std::env::home_dir)?,
    }
}
