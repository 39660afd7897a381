//! Tests which errors share a pattern. In the templates, `§` marks the part in which two errors differ.

use super::pattern;

#[test]
fn a_pattern_reads_like_its_error() {
    for (error, expected) in [
        ("connection refused (os error 111)", "connection refused (os error #)"),
        ("order 01a2a044-0f57-7336 isn't there", "order # isn't there"),
        ("no such file: \"/a b/1.txt\"", "no such file: \"…\""),
        ("`sku-7` costs 3.50 €", "`…` costs # €"),
        ("the mail 'ann' can't be sent", "the mail '…' can't be sent"),
        (
            "I/O at https://ann:pw@pay.example/a?b: status 503",
            "I/O at https://pay.example/…: status 503",
        ),
        ("an open \" quote", "an open \" quote"),
        ("", ""),
    ] {
        assert_eq!(pattern(error), expected);
    }
    assert!(pattern(&("ä".repeat(500) + ": timed out")).ends_with("timed out"));
}

#[test]
fn errors_that_differ_in_a_value_have_one_pattern() {
    for (error, one, other) in [
        ("554 5.7.1 <§>: Relay access denied", "ann@example.com", "b.o'neil+7@mail.example.org"),
        ("no mailbox §.", "zoë@example.com", "bo@example.com"),
        ("error sending request for url (https://crm.example§)", "/users/ann", "?q=b%20o&x=1"),
        ("cannot reach §: timed out", "10.0.0.7", "fe80::abcd:1"),
        ("cannot reach [§]:443", "2001:db8::7", "fe80::a:b:c"),
        ("cannot open §: denied", "/srv/ann.pdf", "/srv/2027/bo/a.pdf"),
        ("cannot open C:\\bills\\§", "ann.pdf", "bo\\a.pdf"),
        ("stream user/§ has ended", "ann", "bo-7"),
        ("no customer §", "cus_NffrFeUfNVaHib", "cus_9s6XKzkNRiz8i3"),
        ("order § is unknown", "404", "503"),
        ("§ is too much", "3", "3.50"),
        ("no user '§' here", "O'Brien", "ann"),
        ("no user \"§\" here", "a \\\"b\\\" c", "ann"),
        ("no user “§”", "ann", "bo"),
        (r#"{"message":"no user \"§\"","user":"§"}"#, "ann", "bo"),
        ("订单§不存在", "1014", "7"),
    ] {
        assert_eq!(pattern(&error.replace('§', one)), pattern(&error.replace('§', other)));
    }
}

#[test]
fn errors_that_need_different_remedies_have_different_patterns() {
    for (error, one, other) in [
        ("the partner answered §", "410", "503"),
        ("HTTP §", "410", "503"),
        (r#"{"status": §}"#, "401", "429"),
        ("<ann@example.com>:§", "unknown", "full"),
        ("to=ann@example.com,result=§", "bounced", "deferred"),
        ("https://§.example/v1: timed out", "pay", "mail"),
        ("/srv/a.pdf: §", "denied", "missing"),
        (r#"{"error":{"code":"§"}}"#, "card_declined", "rate_limit"),
        (r#"Api { message: "§" }"#, "card 7 is stolen", "try again"),
        ("missing field `§`", "line1", "line2"),
        ("violates constraint \"§\"", "orders_pkey", "orders_user_fkey"),
        ("v1::Error::§", "Gone", "Busy"),
        ("订单1014§", "不存在", "已取消"),
    ] {
        assert_ne!(pattern(&error.replace('§', one)), pattern(&error.replace('§', other)));
    }
}

#[test]
fn any_text_has_a_pattern() {
    let parts = ["\"", "'", "“", "”", "\\", "/", ":", "://", ".", "@", "é", "7", "长", "error:"];
    for number in 0..parts.len().pow(4) {
        let part = |place| parts[number / parts.len().pow(place) % parts.len()];
        assert!(!pattern(&String::from_iter((0..4).map(part))).is_empty());
    }
}
