use catga_fuzz::Choices;
use proc_macro2::Span;
use serde_json::Value;

/// Each `E` stands for an expression, and each `B` for the statements of a block.
const EXPRESSIONS: &[&str] = &[
    "a",
    "saga.call(\"x\\\"\u{4ed8}\\u{202e}\", E)",
    "saga.call()",
    "saga.send(E).named(E).compensate(E).within(E)",
    "saga.wait::<Paid>(E).detached()",
    "saga.sleep(E)",
    "saga.keep()",
    "(E).await",
    "(E).await?",
    "async { B }",
    "{ B }",
    "if (E) { B }",
    "if let Ok(a) = (E) { B } else { B }",
    "match (E) { Left(a) => E, Right(b) => { B } }",
    "match (E) {}",
    "for a in (E) { B }",
    "while (E) { B }",
    "loop { B }",
    "(return E)",
    "(break)",
    "Ok(E)",
    "join(E, E)",
    "try_join!(a, E)",
    "join!()",
    "select(pin!(E), b)",
    "select! { a = E => E }",
    "join_all(a.map(|a| E))",
    "join_all(a.map())",
];

const STATEMENTS: &[&str] = &[
    "",
    "E",
    "(E); B",
    "let a = E; B",
    "let b = E; B",
    "let Ok(a) = (E) else { B }; B",
    "fn f() {} B",
];

/// Writes one of `forms`. The first one has no holes, and ends the recursion.
fn code(forms: &[&str], choices: &mut Choices<'_>, depth: usize) -> String {
    let form = if choices.is_over() || depth > 24 { forms[0] } else { choices.one_of(forms) };
    let filled = form.chars().map(|letter| match letter {
        'E' => code(EXPRESSIONS, choices, depth + 1),
        'B' => code(STATEMENTS, choices, depth + 1),
        other => other.to_string(),
    });
    filled.collect()
}

fn nodes(value: &Value) -> usize {
    match value {
        Value::Object(fields) => {
            usize::from(fields.contains_key("kind")) + fields.values().map(nodes).sum::<usize>()
        }
        Value::Array(items) => items.iter().map(nodes).sum(),
        _ => 0,
    }
}

#[test]
fn each_function_has_a_bounded_outline_in_ascii() {
    catga_fuzz::target!(300, 96, |input: &[u8]| {
        let (mut choices, mut body) = (Choices::new(input), String::new());
        while !choices.is_over() {
            body += &format!("{};", code(EXPRESSIONS, &mut choices, 0));
        }
        let text =
            format!("async fn run(&self, cmd: Book, saga: &Saga) -> Answer<(), No> {{ {body} }}");
        let function = syn::parse_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
        let json = super::outline(&function, Span::call_site());
        assert!(json.is_ascii(), "{json}");
        let outline: Value = serde_json::from_str(&json).expect("an outline is JSON");
        assert_eq!((&outline["input"], &outline["error"]), (&"Book".into(), &"No".into()));
        assert!(nodes(&outline) <= 500, "{text}");
        assert_eq!(nodes(&outline) == 0, body.is_empty(), "{text}");
    });
}
