use catga_fuzz::Choices;
use serde_json::Value;

use super::EntityTag;

/// One value as JSON, with its fields in two orders. It has few different parts, so that equal values occur.
fn written(choices: &mut Choices<'_>, depth: usize) -> [String; 2] {
    let kind = choices.byte() % 3;
    if depth == 0 || kind == 0 {
        let values = ["1", "2", "12", "null", "\"1\"", "\"\"", r#""\\""#, r#""\",{""#, r#""a]:""#];
        return [*choices.one_of(&values); 2].map(str::to_owned);
    }
    let names = ["\"a\":", "\"b\":", "\"1\":"].map(|name| if kind == 1 { name } else { "" });
    let count = choices.below(4);
    let parts = names[..count]
        .iter()
        .map(|name| written(choices, depth - 1).map(|it| format!("{name}{it}")));
    let (one, mut other): (Vec<_>, Vec<_>) = parts.map(|[one, other]| (one, other)).unzip();
    if kind == 1 {
        other.reverse();
    }
    let (open, close) = if kind == 1 { ('{', '}') } else { ('[', ']') };
    [one, other].map(|parts| format!("{open}{}{close}", parts.join(",")))
}

#[test]
fn replies_have_the_same_tag_exactly_if_their_values_are_equal() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let _ = EntityTag::of(input);
        let mut changed = input.to_vec();
        let [one, reordered] = written(&mut Choices::new(input), 3);
        // Swapping two choices often swaps two items or values.
        if let [first, second, ..] = input[input.len() / 2..] {
            changed.swap(usize::from(first) % input.len(), usize::from(second) % input.len());
        }
        let [other, _] = written(&mut Choices::new(&changed), 3);
        let tag = |json: &String| EntityTag::of(json.as_bytes());
        let value = |json: &String| serde_json::from_str::<Value>(json).expect("it is JSON");
        assert_eq!(tag(&one), tag(&reordered), "{one} {reordered}");
        assert_eq!(tag(&one) == tag(&other), value(&one) == value(&other), "{one} {other}");
    });
}
