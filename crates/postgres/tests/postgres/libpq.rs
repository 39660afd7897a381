//! psql is the judge of connection strings: a node connects if psql does, and gets the same session.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use catga_host::Environment;
use catga_postgres::Postgres;
use catga_servers::{Ca, POSTGRES, Port, Postgres as Server};
use catga_vocabulary::TableBackend;

use crate::table::{SCHEMA, execute, place, query, server};

/// What a connection string decides. Each program has its own default name.
const SESSION: &str = "
    select concat_ws(
        ' ', current_user, current_database(), inet_server_port(), version, client_dn, current_setting('work_mem'),
        nullif(nullif(current_setting('application_name'), 'psql'), 'catga')
    ) from pg_stat_ssl where pid = pg_backend_pid()";

/// `app` has a password that is checked quickly.
const RULES: &str = "
    local all all password
    hostssl all bound 127.0.0.1/32 scram-sha-256
    hostssl all certified 127.0.0.1/32 cert
    hostssl all secure 127.0.0.1/32 trust
    hostnossl all plain 127.0.0.1/32 trust
    host all app,me@shop 127.0.0.1/32 md5";

/// Variables, which commas separate, and after `|` the string. `URL` is `postgres://app:pw@127.0.0.1:PORT/shop`, and `LIST`
/// the same as a list.
const ACCEPTED: &str = r"
    |URL
    |postgresql://app:pw@localhost:PORT
    |postgresql://%61pp:p%77@127.0.0.1:PORT/%73hop?application_name=a+b%20c&options=-c%20work_mem%3D7MB&
    |postgres://127.0.0.1:PORT/shop?user=me@shop&password=a:b%20'c%5C
    |postgres:///shop?host=127.0.0.1&port=PORT&user=app&password=pw
    |postgres://app:pw@127.0.0.1:DOWN/postgres?port=PORT&dbname=shop
    |postgres://app:pw@127.0.0.1:DOWN,127.0.0.1:PORT/shop?target_session_attrs=primary
    |postgres://app:pw@:PORT/shop?host=DIR&sslmode=require
    |postgres://app:pw@ESCAPED:PORT/shop
    |URL?ssl=true&gssencmode=disable&client_encoding=UTF8&sslcompression=0&sslsni=0&connect_timeout=60
    |URL?keepalives=1&keepalives_idle=9&keepalives_interval=2&keepalives_count=4&tcp_user_timeout=60000
    |LIST
    |host = 127.0.0.1  port=PORT dbname= shop user=me@shop password='a:b \'c\\' application_name=a\ b
    |LIST dbname=postgres dbname='' target_session_attrs=read-write replication=false
    |LIST host=DIR
    |LIST host='' hostaddr=127.0.0.1
    |LIST host=127.0.0.1,127.0.0.1 port=DOWN,PORT
    PGHOST=127.0.0.1,PGPORT=PORT,PGUSER=app,PGPASSWORD=pw,PGDATABASE=shop,PGAPPNAME=a|
    PGHOST=DIR,PGPORT=PORT,PGUSER=app,PGPASSWORD=pw|shop
    PGPORT=PORT,PGPASSWORD=pw,PGOPTIONS=-cwork_mem=9MB|postgres://app@127.0.0.1/shop
    PGPORT=DOWN,PGUSER=x,PGPASSWORD=x,PGDATABASE=x,PGSSLMODE=disable|URL?sslmode=require
    PGSSLMODE=disable|URL
    HOME=DIR/home|host=127.0.0.1 port=PORT user=me@shop dbname=shop
    PGPASSFILE=DIR/home/.pgpass|host=DIR port=PORT user=app
    |host=localhost port=PORT user=app passfile=DIR/home/.pgpass
    HOME=DIR/home,PGDATABASE=postgres|service=shop
    PGSERVICE=shop,PGPASSWORD=pw,PGSERVICEFILE=DIR/home/.pg_service.conf|postgres:///postgres
    HOME=DIR/home|service=system
    |LIST sslmode=allow
    |LIST sslmode=allow user=secure
    |LIST user=plain
    |LIST requiressl=1 ssl_min_protocol_version=TLSv1.3
    |LIST sslmode=require ssl_max_protocol_version=TLSv1.3
    |LIST user=bound sslmode=require channel_binding=require
    |LIST user=bound channel_binding=disable
    PGSSLROOTCERT=DIR/ca.pem|URL?sslmode=verify-full&host=db.example&hostaddr=127.0.0.1
    |LIST sslmode=verify-ca sslrootcert=DIR/ca.pem
    |LIST user=certified sslcert=DIR/home/.postgresql/postgresql.crt sslkey=DIR/home/.postgresql/postgresql.key
    HOME=DIR/home|LIST user=certified sslmode=verify-ca";

/// After a second `|`, what the error of the node says.
const REFUSED: &str = r"
    PGPASSWORD=wrong|postgres://app@127.0.0.1:PORT/shop|password authentication failed
    PGPASSFILE=DIR/public|LIST password=''|chmod 600
    HOME=DIR/home|LIST password='' user=bound|no line matches
    |service=other host=127.0.0.1 port=PORT|`service`
    |LIST sslmode=disable user=secure|no pg_hba.conf entry
    PGSSLMODE=require|LIST user=plain|no pg_hba.conf entry
    PGREQUIRESSL=1|LIST user=plain|no pg_hba.conf entry
    PGCHANNELBINDING=require|LIST user=secure|channel binding
    |LIST sslmode=verify-full sslrootcert=DIR/ca.pem|not valid for name
    |LIST sslmode=require sslrootcert=DIR/other.pem|certificate
    |LIST user=certified sslmode=require|certificate
    |LIST host=DIR requirepeer=daemon|`requirepeer`
    |LIST target_session_attrs=standby|`target_session_attrs`
    |URL?colour=blue|`colour`";

async fn prepared_server() -> Server {
    let (mut server, ca) = (server(&[]), Ca::new("a CA"));
    for sql in [
        r#"create user bound superuser password 'pw'; set password_encryption = md5;
           create user app superuser password 'pw'; create user "me@shop" superuser password 'a:b ''c\';
           create user certified superuser; create user secure superuser; create user plain superuser"#,
        "create database shop",
        "create database app",
    ] {
        execute(&server, sql).await;
    }
    let (dir, port) = (server.dir().to_owned(), server.port());
    let (own, client) = (ca.issue("server", &["db.example"]), ca.issue("certified", &[]));
    for (file, text) in
        [("data/pg_hba.conf", RULES), ("server.pem", &own.certificate), ("key.pem", &own.key)]
    {
        server.write(file, text).expect("written");
    }
    let passwords =
        format!("# all\n*:1:*:*:wrong\n127.0.0.1:{port}:shop:me@shop:a\\:b 'c\\\\\n*:*:*:app:pw\n");
    let service =
        format!("host=127.0.0.1\r\n  port={port}\n# who\nuser=app\nuser=second\ndbname=shop\n");
    fs::create_dir_all(dir.join("home/.postgresql")).expect("created");
    for (file, mode, text) in [
        ("ca.pem", 0o644, ca.pem()),
        ("other.pem", 0o644, Ca::new("another CA").pem()),
        ("public", 0o644, passwords.clone()),
        (
            "pg_service.conf",
            0o644,
            format!("[shop]\nport=1\n[system]\napplication_name=s\n{service}"),
        ),
        ("home/.pgpass", 0o600, passwords),
        (
            "home/.pg_service.conf",
            0o644,
            format!("[first]\nport=1\n[shop]\n{service}[last]\npassword=x"),
        ),
        ("home/.postgresql/root.crt", 0o644, ca.pem()),
        ("home/.postgresql/postgresql.crt", 0o644, client.certificate),
        ("home/.postgresql/postgresql.key", 0o600, client.key),
    ] {
        fs::write(dir.join(file), text).expect("written");
        fs::set_permissions(dir.join(file), Permissions::from_mode(mode)).expect("set");
    }
    let sockets = format!("unix_socket_directories={}", dir.display());
    server.set(&[
        "ssl=on",
        "ssl_cert_file=../server.pem",
        "ssl_key_file=../key.pem",
        "ssl_ca_file=../ca.pem",
        &sockets,
    ]);
    server.stop().and_then(|()| server.resume()).expect("restarted");
    server
}

fn of_psql(text: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let mut psql = Command::new(POSTGRES.directory().expect("installed").join("psql"));
    psql.args(["-XAtwc", SESSION]).args((!text.is_empty()).then_some(text));
    let output = psql.env_clear().envs(variables.iter().copied()).output().expect("it runs");
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

async fn of_node(text: &str, variables: &[(&str, &str)]) -> Result<String, String> {
    let url = (!text.is_empty()).then_some(("DATABASE_URL", text));
    let variables = Environment::from_iter(variables.iter().copied().chain(url));
    let backend = Postgres::from_variables(&variables).expect("it names a server");
    let store = backend.open(place(1, SCHEMA)).await.map_err(|error| error.to_string())?;
    Ok(query(&*store, SESSION, Vec::new()).await.expect("read").read().expect("a text").remove(0))
}

#[tokio::test]
async fn a_node_connects_as_psql_does() {
    let (server, down) = (prepared_server().await, Port::reserve().expect("a port"));
    let dir = server.dir().display().to_string();
    let words = [
        ("URL", "postgres://app:pw@127.0.0.1:PORT/shop"),
        ("LIST", "host=127.0.0.1 port=PORT user=app password=pw dbname=shop"),
        ("=PORT", &format!("={}", server.port())),
        (":PORT", &format!(":{}", server.port())),
        (",PORT", &format!(",{}", server.port())),
        ("DOWN", &down.number().to_string()),
        ("ESCAPED", &dir.replace('/', "%2F")),
        ("=DIR", &format!("={dir}")),
    ];
    let mut differences = Vec::new();
    for case in ACCEPTED.lines().chain(REFUSED.lines()).filter(|line| !line.is_empty()) {
        let case =
            words.iter().fold(case.trim().to_owned(), |case, (word, by)| case.replace(word, by));
        let parts = Vec::from_iter(case.split('|'));
        // Neither reads the files of this machine's user.
        let mut variables = vec![("HOME", &*dir), ("PGSYSCONFDIR", &dir)];
        variables.extend(parts[0].split(',').filter_map(|variable| variable.split_once('=')));
        let (psql, node) = (of_psql(parts[1], &variables), of_node(parts[1], &variables).await);
        match (&psql, &node, parts.get(2)) {
            (Ok(psql), Ok(node), None) if psql == node => {}
            (Err(_), Err(why), Some(expected)) if why.contains(expected) => {}
            _ => differences.push(format!("{case}\n  psql: {psql:?}\n  node: {node:?}")),
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
