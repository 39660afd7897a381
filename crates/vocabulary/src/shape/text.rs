//! A shape as people read it: `{id: uuid, lines: [{note: text?, quantity: u32}]}`.

use super::Shape;
use super::graph::{Graph, ListKind, Node};

/// The most parts of one text. A type may repeat its parts very often.
const PARTS_MAX: usize = 500;

impl Shape {
    /// The fields of a struct, each with the text of its shape.
    pub fn fields(&self) -> Vec<(String, String)> {
        let graph = &*self.graph;
        let Node::Struct(structure) = graph.node(graph.root) else { return Vec::new() };
        let text = |node| Text { graph, entered: vec![graph.root], parts: 0 }.of(node);
        structure.fields.iter().map(|field| (field.name.clone(), text(field.node))).collect()
    }
}

crate::format_by!(Display for Shape, |shape, f| {
    let mut text = Text { graph: &shape.graph, entered: Vec::new(), parts: 0 };
    f.write_str(&text.of(shape.graph.root))
});

struct Text<'a> {
    graph: &'a Graph,
    entered: Vec<usize>,
    parts: usize,
}

impl Text<'_> {
    fn of(&mut self, node: usize) -> String {
        self.parts += 1;
        if self.parts > PARTS_MAX || self.entered.contains(&node) {
            return "…".to_owned();
        }
        self.entered.push(node);
        let graph = self.graph;
        let text = match graph.node(node) {
            Node::Opaque => "any".to_owned(),
            Node::Unit => "()".to_owned(),
            Node::Bool => "bool".to_owned(),
            Node::Unsigned(bits) => format!("u{bits}"),
            Node::Signed(bits) => format!("i{bits}"),
            Node::Float(bits) => format!("f{bits}"),
            Node::Char => "char".to_owned(),
            Node::Text => "text".to_owned(),
            Node::Uuid => "uuid".to_owned(),
            Node::Optional(inner) => format!("{}?", self.of(*inner)),
            Node::List(item) if graph.is_list_of(node, ListKind::Set) => {
                format!("set [{}]", self.of(*item))
            }
            Node::List(item) => format!("[{}]", self.of(*item)),
            Node::Tuple(items) => format!("({})", self.all(items).join(", ")),
            Node::Map(key, value) => format!("{{[{}]: {}}}", self.of(*key), self.of(*value)),
            Node::Personal(content) => format!("personal {}", self.of(*content)),
            Node::Untagged(variants) => format!("({})", self.all(variants).join(" | ")),
            Node::Struct(structure) => {
                let mut fields = Vec::new();
                for field in &structure.fields {
                    fields.push(format!("{}: {}", field.name, self.of(field.node)));
                }
                fields.extend(structure.rest.map(|rest| format!("[text]: {}", self.of(rest))));
                format!("{{{}}}", fields.join(", "))
            }
            Node::Enum(form) => {
                let variants = form.written().map(|variant| match graph.node(variant.node) {
                    Node::Unit => variant.name.clone(),
                    _ => format!("{} {}", variant.name, self.of(variant.node)),
                });
                format!("({})", variants.collect::<Vec<_>>().join(" | "))
            }
        };
        self.entered.pop();
        text
    }

    fn all(&mut self, nodes: &[usize]) -> Vec<String> {
        nodes.iter().map(|node| self.of(*node)).collect()
    }
}
