//! Finds the parameters of a service (<https://www.postgresql.org/docs/current/libpq-pgservice.html>).

use std::path::{Path, PathBuf};

use catga_host::{Environment, read_text};

use super::parameters::keyword;
use super::syntax::Pairs;

/// The file of the user, in the home directory.
pub(super) const FILE: &str = ".pg_service.conf";

/// Where libpq has the file of the system: on Debian, from the packages for Red Hat, and from its source.
const DIRECTORIES: [&str; 3] =
    ["/etc/postgresql-common", "/etc/sysconfig/pgsql", "/usr/local/pgsql/etc"];

/// Reads the service `name` from the file of the user, or else from that of the system. Blocks.
pub(super) fn read(
    name: &str,
    in_home: Option<PathBuf>,
    variables: &Environment,
) -> Result<Pairs, String> {
    let path = |variable| variables.path(variable).map_err(|error| error.to_string());
    let own = path("PGSERVICEFILE")?.or(in_home.filter(|file| file.exists()));
    let directories = path("PGSYSCONFDIR")?
        .map_or_else(|| DIRECTORIES.map(PathBuf::from).into(), |dir| vec![dir]);
    let of_system = directories.into_iter().map(|directory| directory.join("pg_service.conf"));
    for file in own.into_iter().chain(of_system.filter(|file| file.exists())) {
        if let Some(pairs) = read_file(&file, name)? {
            return Ok(pairs);
        }
    }
    Err(format!(
        "its `service` is neither in PGSERVICEFILE or ~/{FILE}, nor in pg_service.conf of PGSYSCONFDIR"
    ))
}

fn read_file(file: &Path, name: &str) -> Result<Option<Pairs>, String> {
    let text = read_text(file).map_err(|error| format!("it cannot be read: {error}"));
    let pairs = text.and_then(|text| section(&text, name));
    pairs.map_err(|why| format!("the service file {}: {why}", file.display()))
}

/// The lines below `[name]`, of which the first with a keyword counts.
pub(super) fn section(text: &str, name: &str) -> Result<Option<Pairs>, String> {
    let head = format!("[{name}]");
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    if !lines.any(|line| line.starts_with(&head)) {
        return Ok(None);
    }
    let pair = |(line, number): (&str, u32)| {
        let (name, value) = line.split_once('=').unwrap_or_default();
        match keyword(name) {
            _ if line.starts_with("ldap") => Err("a lookup by LDAP is not supported".to_owned()),
            Some("service") => Err("a service must not name another one".to_owned()),
            Some(keyword) => Ok((keyword, value.into())),
            None => Err(format!("entry {number} of the service is not a known `keyword=value`")),
        }
    };
    let pairs = lines.take_while(|line| !line.starts_with('[')).zip(1..).map(pair);
    pairs.collect::<Result<_, _>>().map(Some)
}
