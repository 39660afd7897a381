use std::os::unix::ffi::OsStringExt;

use super::*;

fn with(value: &str) -> Environment {
    Environment::from_iter([("NAME", value)])
}

#[test]
fn blanks_and_line_ends_around_a_value_are_ignored() {
    for value in ["/data", " /data", "/data\r\n", "\t/data ", "\u{feff}/data"] {
        assert_eq!(with(value).text("NAME"), Ok(Some("/data".to_owned())), "{value:?}");
        assert_eq!(with(value).path("NAME"), Ok(Some("/data".into())), "{value:?}");
        assert_eq!(with(value).secret("NAME"), Ok(Some("/data".to_owned())), "{value:?}");
    }
    assert_eq!(with("a b").text("NAME"), Ok(Some("a b".to_owned())));
}

#[test]
fn a_blank_variable_is_unset_and_a_blank_secret_is_an_error() {
    for blank in ["", " ", "\r\n"] {
        let variables = with(blank);
        assert!(!variables.is_set("NAME"));
        assert_eq!(variables.path("NAME"), Ok(None));
        assert_eq!(variables.parse::<u16>("NAME", "it must be a number"), Ok(None));
        assert_eq!(variables.list("NAME"), Ok(Vec::new()));
        let error = variables.secret("NAME").expect_err("it protects nothing").to_string();
        assert!(error.starts_with("the environment variable NAME: it is blank"), "{error}");
        assert!(variables.shared_secret("NAME").is_err());
    }
    assert_eq!(with("x").secret("OTHER"), Ok(None));
}

#[test]
fn a_comment_behind_a_value_is_an_error() {
    for value in ["/data # orders", "info\t#verbose"] {
        let error = with(value).path("NAME").expect_err("it has a comment").to_string();
        assert!(error.contains(value) && error.contains("comment"), "{error}");
    }
    assert_eq!(with("shop#1").text("NAME"), Ok(Some("shop#1".to_owned())));
    assert_eq!(with("a #b").secret("NAME"), Ok(Some("a #b".to_owned())));
}

#[test]
fn a_value_in_quotes_is_an_error() {
    for quoted in ["\"/data\"", "'/data'", " \"/data\"\n", "\"/data\"/node1", "“/data”", "\"\""]
    {
        let error = with(quoted).path("NAME").expect_err("it is in quotes").to_string();
        assert!(error.contains("NAME") && error.contains(quoted.trim()), "{error}");
    }
    assert_eq!(with("it's").text("NAME"), Ok(Some("it's".to_owned())));
}

#[test]
fn a_secret_in_quotes_is_an_error_that_does_not_contain_it() {
    for quoted in ["\"secret\"", "'secret' \n"] {
        let error = with(quoted).secret("NAME").expect_err("it is in quotes").to_string();
        assert!(error.contains("NAME") && !error.contains("secret"), "{error}");
        assert_eq!(with(quoted).shared_secret("NAME"), Ok(Some(quoted.to_owned())));
    }
    for chosen_at_random in ["'secret", "\"secret'", "secret\"", "'"] {
        let secret = with(chosen_at_random).secret("NAME");
        assert_eq!(secret, Ok(Some(chosen_at_random.to_owned())));
    }
}

#[test]
fn an_unexpanded_path_is_an_error() {
    for path in ["~", "~/data", "$HOME/data", "/data/${NODE_ID}", "/data/$(NODE_ID)"] {
        let error = with(path).path("NAME").expect_err("no shell expands it").to_string();
        assert!(error.starts_with(&format!("the environment variable NAME is `{path}`: no shell")));
    }
    for path in ["/data~", "/mnt/c$/data", "/data/a$", "/data/$1"] {
        assert_eq!(with(path).path("NAME"), Ok(Some(path.into())));
    }
    let dir = tempfile::tempdir().expect("a directory");
    let there = dir.path().join("$NODE_ID");
    std::fs::create_dir(&there).expect("made");
    let there = there.join("node1");
    let there = there.to_str().expect("Unicode");
    assert_eq!(with(there).path("NAME"), Ok(Some(there.into())), "it is in use");
}

#[test]
fn a_url_is_not_a_path() {
    for url in ["file:///data", "s3://bucket/data"] {
        let error = with(url).path("NAME").expect_err("it would make a directory `file:`");
        assert_eq!((&*error.value, error.expected), (url, NO_URL));
    }
    assert_eq!(with("/data://x").path("NAME"), Ok(Some("/data://x".into())));
}

#[test]
fn a_duration_is_in_seconds_or_has_units() {
    let read = |value| with(value).duration("NAME", "it must be a time").ok().flatten();
    for (value, millis) in [
        ("75", 75_000),
        ("75s", 75_000),
        ("0", 0),
        ("500ms", 500),
        ("2m", 120_000),
        ("1m 30s ", 90_000),
    ] {
        assert_eq!(read(value), Some(Duration::from_millis(millis)), "{value}");
    }
    for wrong in ["-1", "-1s", "soon", "5 apples"] {
        let error = with(wrong).duration("NAME", "it must be a time");
        assert_eq!(error.map_err(|error| error.value), Err(wrong.to_owned()));
    }
}

#[test]
fn a_value_that_is_not_unicode_is_an_error() {
    let variables = Environment::from_iter([("NAME", OsString::from_vec(b"/data\xff".into()))]);
    let error = variables.path("NAME").expect_err("it is not Unicode").to_string();
    assert!(error.contains("NAME is `/data\u{fffd}`: it is not Unicode"), "{error}");
    assert!(variables.is_set("NAME"));
}

#[test]
fn data_under_the_untrimmed_path_is_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let value = format!("{}/data\r", dir.path().display());
    assert!(with(&value).path("NAME").is_ok_and(|path| path.is_some()));
    std::fs::create_dir(&value).expect("made");
    let error = with(&value).path("NAME").expect_err("data may be there").to_string();
    assert!(error.contains("NAME") && error.contains("data\\r`: a file or directory"), "{error}");
    let clean = dir.path().to_str().expect("Unicode");
    assert_eq!(with(clean).path("NAME"), Ok(Some(clean.into())));
}

#[test]
fn the_items_of_a_list_may_have_any_separator() {
    for list in ["a,b", "a, b,", " a ,\n b\n", "a\nb", ",a,,b"] {
        assert_eq!(with(list).list("NAME"), Ok(vec!["a".to_owned(), "b".to_owned()]), "{list:?}");
    }
}

#[test]
fn the_bind_address_may_be_in_brackets() {
    let bind = |value| Environment::from_iter([("BIND", value)]).bind().map_err(|it| it.value);
    assert_eq!(bind("[::1]"), bind("::1"));
    assert_eq!(bind("localhost"), Ok(None));
    assert_eq!(bind("0.0.0.0"), Ok(Some([0, 0, 0, 0].into())));
    for wrong in ["localhos", "[127.0.0.1]", "[::1", "127.0.0.1:5001"] {
        assert_eq!(bind(wrong), Err(wrong.to_owned()));
    }
}

#[test]
fn debug_output_has_no_values() {
    assert_eq!(format!("{:?}", with("0123456789abcdef")), "{\"NAME\"}");
}
