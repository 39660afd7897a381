//! Sources that seem to set something and do not are errors or warnings.

use catga_config::{Config, Loader};

fn loader(text: &str, variables: &[(&str, &str)]) -> Loader {
    Config::loader().text(text).variables(variables.iter().copied())
}

fn faults(loader: &Loader) -> Vec<String> {
    let error = loader.load().expect_err("it is invalid").to_string();
    error.lines().filter_map(|line| line.strip_prefix("- ")).map(str::to_owned).collect()
}

#[test]
fn a_byte_order_mark_or_blanks_in_the_name_of_a_setting_are_an_error() {
    for clean in ["CATGA__HTTP__API_KEYS__FILE", "CATGA_CONFIG", "Http__TlsKey", "CLUSTER_SECRET"] {
        for (before, after) in [("\u{feff}", ""), (" \t", ""), ("\u{200b}", ""), ("", " ")] {
            let name = format!("{before}{clean}{after}");
            let faults = faults(&loader("", &[(&name, "hunter2")]));
            let start =
                format!("{clean}: the name of the variable has a byte-order mark or blanks");
            assert!(faults.len() == 1 && faults[0].starts_with(&start), "{faults:?}");
            assert!(!faults[0].contains("hunter2"), "{faults:?}");
        }
    }
    let harmless = [("\u{feff}EDITOR", "vi"), ("\u{feff}PORT", "1"), ("PORT", "1")];
    assert!(loader("", &harmless).load().is_ok());
}

/// The faults of `loader` about variables that have no effect.
fn misspellings(loader: &Loader) -> Vec<String> {
    let text = loader.load().err().map(|error| error.to_string()).unwrap_or_default();
    text.lines().filter(|line| line.contains("has no effect")).map(str::to_owned).collect()
}

#[test]
fn a_misspelled_name_of_the_file_variable_is_an_error() {
    let found = |variables: &[(&str, &str)]| misspellings(&loader("", variables));
    for name in ["CATGA_CONFG", "catga_config", "CATGA_CONF", "CAGTA_CONFIG", "CATGA_CONFIG_FILE"] {
        assert!(found(&[(name, "a.toml")])[0].contains(name), "{name}");
        assert!(found(&[(name, "a.toml"), ("CATGA_CONFIG", "a.toml")]).is_empty());
    }
    assert!(loader("", &[("CARGO_CONFIG", "a"), ("CONFIG", "a")]).load().is_ok());
}

#[test]
fn a_misspelled_variable_of_a_setting_is_an_error_unless_the_program_owns_it() {
    for (name, meant) in [
        ("CLUSTER_MEMBER", "CLUSTER_MEMBERS"),
        ("ADMIN_TOKN", "ADMIN_TOKEN"),
        ("DATADIR", "DATA_DIR"),
        ("CATGA_DATA_DIR", "DATA_DIR"),
        ("CATGA_LIMITS_DEADLINE", "CATGA__LIMITS__DEADLINE"),
        ("JOURNAL_IN", "Journal__In"),
    ] {
        let misspelled = loader("", &[(name, "hunter2")]);
        let found = misspellings(&misspelled);
        assert!(found.len() == 1 && found[0].contains(name), "{found:?}");
        assert!(found[0].contains(&format!("name it {meant}.")), "{found:?}");
        assert!(!found[0].contains("hunter2"), "{found:?}");
        assert!(misspelled.own_variables([name]).load().is_ok(), "{name}");
        assert!(
            misspellings(&loader("", &[(name, "hunter2"), (meant, "5s")])).is_empty(),
            "{name}"
        );
    }
    let of_others = [("CATGA_PORT", "tcp://10.0.0.1:80"), ("CLUSTER_IP", "a"), ("NATS_URL", "a")];
    assert!(loader("", &of_others).load().is_ok());
}

#[test]
fn an_empty_table_of_callers_is_an_error_unless_another_source_fills_it() {
    for (name, setting) in [("tokens", "issuer"), ("api_keys", "file")] {
        let variable = format!("http__{name}__{setting}");
        let blank = format!("http__{name}__prefix");
        for text in [
            format!("\n[http.{name}]\n# {setting} = 'a'"),
            format!("[http]\n{name} = {{}}"),
            format!("\nhttp = {{ {name} = {{}} }}"),
        ] {
            let faults = faults(&loader(&text, &[(&blank, "")]));
            let start = format!("catga.toml:2: `http.{name}` is empty");
            assert!(faults.len() == 1 && faults[0].starts_with(&start), "{faults:?}");
            assert!(loader(&text, &[(&variable, "a")]).load().is_ok(), "{text}");
        }
    }
    assert!(loader("[http]\n[limits]", &[]).load().is_ok());
}

#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct Library {
    late_fee: f32,
    banned: Vec<String>,
}

fn library(name: &str, value: &str) -> Loader {
    loader("lib.late_fee = 1\nlimits.reruns = 1", &[(name, value)]).section::<Library>("lib")
}

#[test]
fn a_misspelled_hold_or_override_of_the_file_is_an_error() {
    for (name, meant) in [
        ("CATGA_HOLD_JOB", "CATGA_HOLD_JOBS"),
        ("HOLD_JOBS", "CATGA_HOLD_JOBS"),
        ("CATGA_HOLDJOBS", "CATGA_HOLD_JOBS"),
        ("CATGA_LIB_LATE_FEE", "CATGA__LIB__LATE_FEE"),
        ("CATGA_LIB__BANNED", "CATGA__LIB__BANNED"),
        ("CATGA_LIMITS_RERUNS", "CATGA__LIMITS__RERUNS"),
    ] {
        let found = |name| misspellings(&library(name, "1"));
        assert!(matches!(&*found(name), [only] if only.contains(&format!(" {meant}."))), "{name}");
        assert!(found(meant).is_empty(), "{meant}");
    }
}

#[test]
fn a_variable_may_have_an_array() {
    for (text, items) in [
        (r#"["a", "b,c"]"#, &["a", "b,c"][..]),
        ("[]", &[]),
        ("[::1],[::2]", &["[::1]", "[::2]"]),
        ("[a-z]", &["[a-z]"]),
    ] {
        let config = library("Lib__Banned", text).load().expect(text);
        assert_eq!(config.section::<Library>("lib").expect(text).banned, items);
    }
    let config = library("Http__Tokens__OnlyGrantClaims", "['a', 'b']").load().expect("valid");
    let claims = config.framework().http.tokens.only_grant_claims.get().expect("valid");
    assert_eq!(claims.expect("set"), ["a", "b"]);
}

#[test]
fn a_value_that_cannot_work_is_an_error_with_its_variable() {
    for (name, value) in [
        ("Lib__LateFee", "1e60"),
        ("Lib__LateFee", "NaN"),
        ("Lib__Banned", "[a,b]"),
        ("Http__Header_Wait", "0s"),
        ("Http__Body_Wait", "0s"),
        ("Http__Answer_Wait", "0"),
    ] {
        assert!(faults(&library(name, value))[0].starts_with(name), "{name}");
    }
    let config = library("Lib__LateFee", "inf").load().expect("it is meant");
    assert!(config.section::<Library>("lib").expect("valid").late_fee.is_infinite());
}
