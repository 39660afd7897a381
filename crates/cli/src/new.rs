//! `catga new`: writes a program from the directory `template`. `tests/starter` compiles and tests those sources.

mod source;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use self::source::Source;
use crate::failure::CommandError;
use crate::{Done, Output};

/// The manifest. With the name `Cargo.toml`, `cargo package` would leave the template out.
const MANIFEST: &str = include_str!("../template/Cargo.toml.in");
const README: &str = include_str!("../template/README.md.in");

/// The files that are the same in each program.
const FIXED: [(&str, &str); 10] = [
    (".gitignore", "/data\n/target\n"),
    ("rustfmt.toml", "use_small_heuristics = \"Max\"\n"),
    ("src/mail.rs", include_str!("../template/src/mail.rs")),
    ("src/main.rs", include_str!("../template/src/main.rs")),
    ("src/order.rs", include_str!("../template/src/order.rs")),
    ("src/queries.rs", include_str!("../template/src/queries.rs")),
    ("src/sales.rs", include_str!("../template/src/sales.rs")),
    ("src/shop.rs", include_str!("../template/src/shop.rs")),
    ("src/tests.rs", include_str!("../template/src/tests.rs")),
    ("src/warehouse.rs", include_str!("../template/src/warehouse.rs")),
];

const NAME_BYTES_MAX: usize = 64;

const KEYWORDS: &str = "abstract as async await become box break const continue crate do dyn else enum extern \
    false final fn for gen if impl in let loop macro match mod move mut override priv pub ref return self static \
    struct super trait true try type typeof unsafe unsized use virtual where while yield";

/// The crates of Rust, the directories of Cargo, and the devices of Windows.
const RESERVED: &str =
    "alloc core proc-macro std test build deps examples incremental aux con nul prn";

/// A new program.
#[derive(Debug, Args)]
pub(crate) struct NewProgram {
    /// The name of the program and of its new directory, such as `shop`.
    #[arg(value_parser = program_name)]
    name: String,
    /// The clone of Catga on which it depends [default: the clone, repository or release that this binary came from].
    #[arg(long, value_name = "PATH")]
    catga: Option<PathBuf>,
    /// Depend on this Git repository of Catga instead.
    #[arg(long, value_name = "URL", conflicts_with = "catga", value_parser = git_url)]
    git: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

impl NewProgram {
    pub(crate) fn write(&self) -> Done {
        let name = &self.name;
        let source = Source::find(self.catga.as_deref(), self.git.as_deref())?;
        let place = source.place();
        let lock = source.lock()?;
        let manifest = manifest(name, &source);
        let readme = README.replace("{{name}}", name).replace("{{catga}}", place);
        let mut own = vec![("Cargo.toml", &*manifest), ("README.md", &readme)];
        own.extend(lock.as_deref().map(|lock| ("Cargo.lock", lock)));
        create(Path::new(name), &[&own[..], &FIXED].concat())?;
        self.output.write(&json!({ "dir": name, "catga": place }), || {
            format!(
                "Created {name}, which gets Catga from {place}.\n\n  cd {name}\n  \
                 cargo run     # three nodes, and the link to their dashboard\n  cargo test\n\n\
                 The first build takes a few minutes."
            )
        })
    }
}

fn program_name(name: &str) -> Result<String, String> {
    let is_allowed = |char: char| matches!(char, 'a'..='z' | '0'..='9' | '-' | '_');
    let dashed = name.replace('_', "-");
    let is_in = |list: &str| list.split_whitespace().any(|word| word == dashed);
    let is_in_manifest = |line: &str| {
        line.starts_with(&format!("{dashed} = {{"))
            || line == format!("[profile.dev.package.{dashed}]")
    };
    let why = if name.contains(['/', '\\']) || matches!(name, "." | "..") {
        "it is a path; change to the parent directory, and give only the name"
    } else if !name.starts_with(|char: char| char.is_ascii_lowercase())
        || !name.chars().all(is_allowed)
    {
        "a name begins with one of the letters a to z, and has only those, digits, `-` and `_`"
    } else if name.len() > NAME_BYTES_MAX {
        return Err(format!("a name has at most {NAME_BYTES_MAX} characters"));
    } else if is_in(KEYWORDS) {
        "it is a keyword of Rust"
    } else if is_in(RESERVED) {
        "Rust, Cargo or Windows reserves that name"
    } else if dashed.split('-').next() == Some("catga") || MANIFEST.lines().any(is_in_manifest) {
        "the program's dependencies use that name"
    } else {
        return Ok(name.to_owned());
    };
    Err(why.to_owned())
}

fn git_url(url: &str) -> Result<String, &'static str> {
    let why = "Cargo needs a URL such as https://HOST/PATH, ssh://git@HOST/PATH or file:///PATH";
    let (_, rest) = url.split_once("://").ok_or(why)?;
    let authority = rest.split('/').next().unwrap_or(rest);
    // A password and an IPv6 address have colons too.
    let port = authority.rsplit(['@', ']']).next().and_then(|host| host.split_once(':'));
    let is_valid = port.is_none_or(|(_, port)| port.is_empty() || port.parse::<u16>().is_ok());
    is_valid.then(|| url.to_owned()).ok_or(why)
}

fn manifest(name: &str, source: &Source) -> String {
    let mut manifest = MANIFEST.replace("{{name}}", name);
    for dir in ["crates/catga", "crates/testkit", "fleet"] {
        let in_template = ["path = \"{{catga}}/", dir, "\""].concat();
        manifest = manifest.replace(&in_template, &source.dependency(dir));
    }
    manifest
}

/// Writes all `files` into a new or empty directory, or none.
fn create(dir: &Path, files: &[(&str, &str)]) -> Result<(), CommandError> {
    let is_new = match fs::create_dir(dir) {
        Ok(()) => true,
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            return Err(failed(&error, &format!("cannot create {}", dir.display())));
        }
        Err(_) if fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none()) => false,
        Err(_) => {
            let why = format!(
                "{} exists and is not an empty directory; choose another name",
                dir.display()
            );
            return Err(CommandError::new("in-use", why));
        }
    };
    let written = fs::create_dir(dir.join("src"))
        .and_then(|()| files.iter().try_for_each(|(path, text)| fs::write(dir.join(path), text)));
    written.map_err(|error| {
        // The first error is the one to report.
        for (path, _) in files {
            let _ = fs::remove_file(dir.join(path));
        }
        let _ = fs::remove_dir(dir.join("src"));
        let _ = is_new.then(|| fs::remove_dir(dir));
        failed(&error, &format!("cannot write into {}", dir.display()))
    })
}

fn failed(error: &io::Error, what: &str) -> CommandError {
    CommandError::of(error).within(what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_port_may_follow_the_colon_of_a_host() {
        for url in ["ssh://git@host:22/a", "ssh://[::1]/a", "https://me:word@host/a", "file:///a:b"]
        {
            assert!(git_url(url).is_ok(), "{url}");
        }
        for url in ["ssh://git@host:me/a", "ssh://git@host:a", "git@host:a"] {
            assert!(git_url(url).is_err(), "{url}");
        }
    }
}
