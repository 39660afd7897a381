use std::fmt;

use mongodb::error::ErrorKind;
use mongodb::options::{
    Acknowledgment, ConnectionString, HostInfo, ReadConcernLevel, ReadPreference,
};

const DEFAULT_DATABASE: &str = "catga";

/// The databases of the server itself. `local` is not replicated.
const SYSTEM_DATABASES: [&str; 3] = ["admin", "config", "local"];

const DATABASE_BYTES_MAX: usize = 63;

const FORM: &str = "write it as mongodb://user:password@host:port/database, with `@:/?%` in the password percent-encoded, \
                    a port up to 65535, and no blank, `$` or `/` in the database";

/// Options of other clients that the driver refuses. None concerns the safety of the journal or of its connections.
const IGNORED: [&str; 8] = [
    "compressors",
    "maxLifeTimeMS",
    "serverSelectionTryOnce",
    "timeoutMS",
    "uuidRepresentation",
    "waitQueueMultiple",
    "waitQueueSize",
    "zlibCompressionLevel",
];

/// Options that the driver refuses although they say what it does.
const DEFAULTS: [&str; 3] = ["", "authMechanism=DEFAULT", "tlsAllowInvalidHostnames=false"];

/// Where the replica set is, and how to log in. Neither `Display` nor `Debug` shows the password.
pub(crate) struct Location {
    pub(crate) url: ConnectionString,
}

impl Location {
    /// Reads a URL.
    ///
    /// # Errors
    /// When the URL is invalid, or has an option that could lose records. The error never quotes the password.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = catga_host::trimmed(text);
        let location = parse_url(text).map(|url| Self { url });
        let checked = location.and_then(|location| location.check().map(|()| location));
        checked.map_err(|why| format!("the URL of MongoDB is invalid: {why}"))
    }

    pub(crate) fn database(&self) -> &str {
        self.url.default_database.as_deref().unwrap_or(DEFAULT_DATABASE)
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.url.credential.as_ref()?.username.as_deref()
    }

    /// Each command names its own concerns. Others in the URL are refused, since its author expects them to apply.
    fn check(&self) -> Result<(), String> {
        let url = &self.url;
        let database = self.database();
        let writes = url.write_concern.clone().unwrap_or_default();
        let is_weak = |level: &ReadConcernLevel| {
            !matches!(level, ReadConcernLevel::Majority | ReadConcernLevel::Linearizable)
        };
        let reads_secondaries = |preference| !matches!(preference, &ReadPreference::Primary);
        let refused = [
            (writes.w.is_some_and(|w| w != Acknowledgment::Majority), "w", "majority"),
            (writes.journal == Some(false), "journal", "true"),
            (
                url.read_concern.as_ref().is_some_and(|reads| is_weak(&reads.level)),
                "readConcernLevel",
                "majority",
            ),
            (
                url.read_preference.as_ref().is_some_and(reads_secondaries),
                "readPreference",
                "primary",
            ),
            (url.load_balanced == Some(true), "loadBalanced", "false"),
        ];
        if let Some((_, option, value)) = refused.into_iter().find(|(is_set, ..)| *is_set) {
            return Err(format!(
                "its option `{option}` could lose or miss records of the journal: remove it, or set `{option}={value}`"
            ));
        }
        // The driver has refused other characters.
        if database.len() > DATABASE_BYTES_MAX || database.contains('.') {
            return Err(format!(
                "the name of its database must have at most {DATABASE_BYTES_MAX} bytes, and no `.`"
            ));
        }
        if database.contains('=') {
            return Err("its first option must follow a `?`".to_owned());
        }
        if SYSTEM_DATABASES.contains(&&*database.to_ascii_lowercase()) {
            return Err(format!(
                "the database `{database}` belongs to the server: name another one, and the user's by `authSource`"
            ));
        }
        Ok(())
    }
}

fn parse_url(text: &str) -> Result<ConnectionString, String> {
    let (start, options) = text.split_once('?').unwrap_or((text, ""));
    if let Ok(url) = ConnectionString::parse(text) {
        return Ok(url);
    }
    if text.starts_with("mongodb+srv://") && !cfg!(feature = "srv") {
        return Err("mongodb+srv:// needs the feature `mongodb-srv` of `catga`".to_owned());
    }
    // What looks like a host or an option may be a part of the password. So one is named only if the rest is valid.
    if options.contains('@') && !start.contains('@') || ConnectionString::parse(start).is_err() {
        return Err(FORM.to_owned());
    }
    let parse = |options: &[&str]| {
        ConnectionString::parse(format!("{start}?{}", options.join("&"))).map_err(|error| {
            match *error.kind {
                ErrorKind::InvalidArgument { message, .. } => message,
                _ => FORM.to_owned(),
            }
        })
    };
    let kept = Vec::from_iter(options.split('&').filter(|option| is_for_driver(option)));
    parse(&kept).map_err(|why| {
        let cause =
            (0..kept.len()).find(|last| parse(&kept[..=*last]).is_err_and(|error| error == why));
        match cause.and_then(|index| kept[index].split_once('=')) {
            _ if options.contains('@') => FORM.to_owned(),
            // The driver tells only an offset, and may suggest the very name that it refuses.
            Some((name, _)) if why.starts_with("Unsupported option") => {
                format!("its option `{name}` is not supported")
            }
            Some((name, _)) => format!("at its option `{name}`: {why}"),
            None => why,
        }
    })
}

/// Warns of an option that is ignored.
fn is_for_driver(option: &str) -> bool {
    let name = option.split('=').next().unwrap_or_default();
    if let Some(name) = IGNORED.iter().find(|ignored| ignored.eq_ignore_ascii_case(name)) {
        tracing::warn!("the option `{name}` in the URL of MongoDB has no effect");
        return false;
    }
    !DEFAULTS.iter().any(|default| default.eq_ignore_ascii_case(option))
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = match &self.url.host_info {
            HostInfo::HostIdentifiers(hosts) => hosts.iter().map(ToString::to_string).collect(),
            HostInfo::DnsRecord(name) => vec![name.clone()],
            _ => Vec::new(),
        };
        write!(f, "{}/{}", hosts.join(","), self.database())
    }
}

catga_host::format_as!(Debug for Location, |location| "{location}");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_its_login() {
        for (text, shown) in [
            ("\u{feff} mongodb://localhost\r\n", "localhost:27017/catga"),
            ("mongodb://app:s%40cret@a:1,b:2/shop?authSource=admin", "a:1,b:2/shop"),
            ("mongodb://a/?retryWrites=true&w=majority&journal=true&appName=shop", "a:27017/catga"),
            (
                "mongodb://u:p@a/?compressors=zstd&timeoutms=1&authMechanism=DEFAULT",
                "a:27017/catga",
            ),
            ("mongodb://u:p@a/b?uuidRepresentation=standard&appName=@shop@&", "a:27017/b"),
            ("mongodb://a/?readConcernLevel=majority&readPreference=primary", "a:27017/catga"),
        ] {
            assert_eq!(Location::parse(text).expect(text).to_string(), shown);
        }
    }

    #[test]
    fn an_invalid_or_weak_url_is_explained_and_not_quoted() {
        for (text, expected) in [
            ("", "write it as mongodb://"),
            ("app:secret@db", "write it as mongodb://"),
            ("mongodb://app:secret", "write it as mongodb://"),
            ("mongodb://app:secret/1@db", "percent-encoded"),
            ("mongodb://app:1?secret=1@db", "percent-encoded"),
            ("mongodb://app:secret@db/?tls=maybe", "tls"),
            ("mongodb://app:secret@db/?w=1", "set `w=majority`"),
            ("mongodb://db/?timeoutMS=1&w=1", "set `w=majority`"),
            ("mongodb://db/?tls=true&tlsCRLFile=secret&appName=a", "`tlsCRLFile` is not supported"),
            ("mongodb://app:secret@db/?authMechanism=secret", "its option `authMechanism`"),
            ("mongodb://db/?w=0", "set `w=majority`"),
            ("mongodb://db/?journal=false", "set `journal=true`"),
            ("mongodb://db/?readConcernLevel=local", "set `readConcernLevel=majority`"),
            ("mongodb://db/?readPreference=nearest", "set `readPreference=primary`"),
            ("mongodb://db/?loadBalanced=true", "set `loadBalanced=false`"),
            ("mongodb://db/shop.eu", "the name of its database"),
            ("mongodb://db/shop&replicaSet=rs0", "must follow a `?`"),
            ("mongodb://db/replicaSet=rs0", "must follow a `?`"),
            ("mongodb://db/my shop", "no blank"),
            ("mongodb://db/local", "`local` belongs to the server"),
            ("mongodb://app:secret@db/admin", "by `authSource`"),
        ] {
            let why = Location::parse(text).expect_err(text);
            assert!(why.contains(expected) && !why.contains("secret"), "{text}: {why}");
        }
    }

    #[test]
    fn a_url_with_srv_is_read_or_names_its_feature() {
        match Location::parse("mongodb+srv://app:secret@shop.db.invalid/?w=majority") {
            Ok(location) => assert_eq!(location.to_string(), "shop.db.invalid/catga"),
            Err(why) => assert!(!cfg!(feature = "srv") && why.contains("`mongodb-srv`"), "{why}"),
        }
    }
}
