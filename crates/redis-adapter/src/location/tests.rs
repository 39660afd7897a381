use super::*;

#[test]
fn addresses_are_read_in_all_forms() {
    for (text, shown, user, password, has_tls) in [
        ("\u{feff} localhost:7000/\r\n", "localhost:7000", None, None, false),
        ("cache,", "cache:6379", None, None, false),
        ("[::1]", "[::1]:6379", None, None, false),
        ("REDIS://[::1]:1/", "[::1]:1", None, None, false),
        ("redis://:p@ss/#?@cache/3", "cache:6379/3", None, Some("p@ss/#?"), false),
        ("redis://secret@cache", "cache:6379", None, Some("secret"), false),
        ("rediss://app:a%25b@cache:1?cacert=ca.pem", "cache:1", Some("app"), Some("a%b"), true),
        ("c:1, Password=a://B=, SSL=True,abortConnect=False", "c:1", None, Some("a://B="), true),
        ("redis://c?db=2&username=app&password=p", "c:6379/2", Some("app"), Some("p"), false),
        ("rediss://c?ssl_cert_reqs=required&ssl_ca_certs=ca.pem", "c:6379", None, None, true),
        ("c:1,user=app,password=p,defaultDatabase=2", "c:1/2", Some("app"), Some("p"), false),
    ] {
        let read = Location::parse(text).expect(text);
        let found = (read.login.user.as_deref(), read.login.password.as_deref(), read.has_tls);
        assert_eq!((&*read.to_string(), found), (shown, (user, password, has_tls)), "{text}");
    }
}

#[test]
fn an_invalid_address_is_explained_and_not_quoted() {
    for (text, expected) in [
        ("", "must name one host"),
        ("http://:secret@cache", "write it as host:port"),
        ("app:secret@cache:6379", "must name one host"),
        ("redis://app:secret", "port must be a number"),
        ("redis://:secret@a:1,b:2", "name one server"),
        ("a:1,b:2,password=secret", "name one server"),
        ("a:1,syncTimeout=5000", "remove `synctimeout`"),
        ("redis://a?protocol=3", "remove `protocol`"),
        ("rediss://a?ssl_cert_reqs=none", "replace `ssl_cert_reqs`"),
        ("a:1,proxy=secret", "the known options are"),
        ("a:1,sentinelPassword=secret", "add `serviceName=NAME`"),
        ("a:1,serviceName=shop,password=my,secret", "a password with a comma"),
        ("redis+sentinel://:secret@a", "lacks the name of the service"),
        ("redis+sentinel://a/shop?sentinelPassword=my@secret/shop", "as `%40`"),
        ("redis://:secret@cache/orders", "database must be a number"),
        ("redis://:secret@cache?cacert=ca.pem", "only rediss:// has options"),
    ] {
        let why = Location::parse(text).expect_err(text);
        assert!(why.contains(expected) && !why.contains("secret"), "{text}: {why}");
    }
}

#[test]
fn sentinels_are_read_as_other_clients_name_them() {
    for text in [
        "a,b:1,serviceName=shop,defaultDatabase=2,password=p,sentinelPassword=s,tieBreaker=",
        "ServiceName=shop, a:26379, b:1, defaultDatabase=2, password=p, sentinel_password=s",
        "redis+sentinel://:p@a,b:1/shop/2?sentinelPassword=s",
        "redis-sentinel://p@a,b:1/2?sentinelPassword=s#shop",
        "redis-sentinel://p@a,b:1/2?sentinelMasterId=shop&sentinelPassword=s",
    ] {
        let read = Location::parse(text).expect(text);
        assert_eq!(read.to_string(), "a:26379,b:1/shop/2", "{text}");
        let passwords = (read.login.password, read.service.and_then(|it| it.login.password));
        assert_eq!(passwords, (Some("p".into()), Some("s".into())), "{text}");
    }
}
