//! Reads the nodes of an outline from the statements of a function.

use quote::{ToTokens, quote};
use syn::{Arm, Block, Expr, ExprIf, ExprLit, ExprMacro, ExprMatch, Lit, Stmt};

use super::node::{Lane, Node};
use super::shapes::{Chain, binding, call, has_word, inner, variable};
use super::source::Source;

const NODES_MAX: usize = 500;

/// Deeper constructs are closed blocks, so that a reader of the JSON needs little stack.
const DEPTH_MAX: usize = 16;

/// Code with one of these words may take a step. The macros await their arguments.
const STEPS: [&str; 5] = ["await", "join", "try_join", "select", "select_biased"];

/// Code with one of these words may leave its block, or call a method of `Saga` that is no future.
const EFFECTS: [&str; 6] = ["return", "break", "continue", "keep", "compensate", "deadline"];

#[derive(Clone, Copy)]
pub(super) struct Reader<'r> {
    source: &'r Source,
    /// The name of the argument of type `&Saga`.
    saga: &'r str,
    depth: usize,
    /// Whether the value of the code is the answer of the saga.
    is_answer: bool,
}

/// The statements since the last node. A later statement may await a future that one of them has bound.
#[derive(Default)]
struct Earlier<'e> {
    statements: &'e [Stmt],
    /// The index of the first statement that belongs to the outline node of that later statement.
    used: Option<usize>,
}

impl<'r> Reader<'r> {
    pub(super) fn new(source: &'r Source, saga: &'r str) -> Self {
        Self { source, saga, depth: 0, is_answer: true }
    }

    /// The body of the function, and whether its end is one closed block because it has too many nodes.
    pub(super) fn function(self, body: &Block) -> (Lane, bool) {
        let mut lane = self.block(body);
        if lane.nodes.iter().map(Node::count).sum::<usize>() <= NODES_MAX {
            return (lane, false);
        }
        let mut count = 0;
        let kept = lane.nodes.iter().take_while(|node| {
            count += node.count();
            count < NODES_MAX
        });
        let rest = lane.nodes.split_off(kept.count());
        let first = &rest[0];
        let last = &rest[rest.len() - 1];
        let at = first.at.zip(last.at).map(|(first, last)| (first.0, last.1));
        lane.nodes.push(Node {
            kind: "block",
            at,
            edit: at,
            is_tail: last.is_tail,
            ..Node::default()
        });
        (lane, true)
    }

    fn block(self, block: &Block) -> Lane {
        let statements = &block.stmts;
        let mut nodes = Vec::new();
        let mut pending = 0;
        for (index, statement) in statements.iter().enumerate() {
            let is_tail = index + 1 == statements.len() && is_open(statement);
            let reader = Self { is_answer: self.is_answer && is_tail, ..self };
            if !is_tail && reader.is_passive(statement) {
                continue;
            }
            let mut earlier = Earlier { statements: &statements[pending..index], used: None };
            let node = reader.statement(statement, &mut earlier);
            let first = match earlier.used {
                Some(used) if node.is_some() => pending + used,
                _ => index,
            };
            nodes.extend(self.passive(&statements[pending..first]));
            let own = &statements[first..=index];
            let node = node.unwrap_or_else(|| self.closed(statement));
            nodes.push(Node { at: self.source.range(quote!(#(#own)*)), is_tail, ..node });
            pending = index + 1;
        }
        nodes.extend(self.passive(&statements[pending..]));
        let at = self.source.range(block).map(|(start, end)| (start + 1, end - 1));
        Lane { form: "block", at, nodes, ..Lane::default() }
    }

    /// True for a statement that takes no step, although it may create a future that does.
    fn is_passive(self, statement: &Stmt) -> bool {
        let is_future = |value: &Expr| match value {
            Expr::Async(_) => true,
            _ => Chain::of(value, self.saga).is_some() && !has_word(value, &["await"]),
        };
        binding(statement).is_some_and(|(_, value)| is_future(&unpinned(value)))
            || matches!(statement, Stmt::Item(_))
            || !(has_word(statement, &STEPS) || has_word(statement, &EFFECTS))
    }

    fn passive(self, statements: &[Stmt]) -> Option<Node> {
        (!statements.is_empty()).then(|| self.closed(quote!(#(#statements)*)))
    }

    fn closed(self, code: impl ToTokens) -> Node {
        let kind = if has_word(&code, &STEPS) { "block" } else { "code" };
        self.with_code(kind, code)
    }

    fn with_code(self, kind: &'static str, code: impl ToTokens) -> Node {
        let at = self.source.range(&code);
        Node { kind, at, edit: at, code: Some(self.source.text(code)), ..Node::default() }
    }

    fn statement(self, statement: &Stmt, earlier: &mut Earlier<'_>) -> Option<Node> {
        match statement {
            Stmt::Expr(expr, _) => self.expression(expr, earlier),
            Stmt::Macro(call) => {
                let call = ExprMacro { attrs: Vec::new(), mac: call.mac.clone() };
                self.expression(&Expr::Macro(call), earlier)
            }
            Stmt::Local(local) => {
                let init = local.init.as_ref()?;
                let Some((_, otherwise)) = &init.diverge else {
                    return self.expression(&init.expr, earlier);
                };
                let keyword = local.let_token;
                let pattern = &local.pat;
                let value = &init.expr;
                let lanes = vec![fixed(), self.deeper()?.arm(otherwise)];
                let node = self.deciding("if", quote!(#keyword #pattern = #value), value, earlier);
                Some(Node { lanes, ..node })
            }
            Stmt::Item(_) => None,
        }
    }

    fn deeper(self) -> Option<Self> {
        (self.depth < DEPTH_MAX).then_some(Self { depth: self.depth + 1, ..self })
    }

    fn expression(self, expr: &Expr, earlier: &mut Earlier<'_>) -> Option<Node> {
        let is_answer = self.is_answer;
        let repeat = |header, value: Option<&Expr>, body, earlier: &mut Earlier<'_>| {
            let lanes = vec![Self { is_answer: false, ..self.deeper()? }.block(body)];
            let node = match value {
                Some(value) => self.deciding("loop", header, value, earlier),
                None => self.with_code("loop", header),
            };
            Some(Node { lanes, ..node })
        };
        match expr {
            Expr::If(choice) => self.choice(choice, earlier),
            Expr::Match(choice) => self.arms(choice, earlier),
            Expr::ForLoop(each) => {
                let keyword = each.for_token;
                let pattern = &each.pat;
                let within = each.in_token;
                let list = &each.expr;
                repeat(quote!(#keyword #pattern #within #list), Some(list), &each.body, earlier)
            }
            Expr::While(each) => {
                let keyword = each.while_token;
                let condition = &each.cond;
                repeat(quote!(#keyword #condition), Some(condition), &each.body, earlier)
            }
            Expr::Loop(each) => {
                repeat(each.loop_token.to_token_stream(), None, &each.body, earlier)
            }
            Expr::Return(exit) => {
                let value = exit.expr.as_ref()?;
                Some(self.deciding("return", value, value, earlier))
            }
            Expr::Break(_) | Expr::Continue(_) => Some(self.with_code("jump", expr)),
            _ => self.awaited(expr, earlier).or_else(|| {
                let is_result = call(expr).is_some_and(|(name, _)| name == "Ok" || name == "Err");
                (is_answer && is_result && !has_word(expr, &STEPS))
                    .then(|| self.with_code("return", expr))
            }),
        }
    }

    /// A node whose `code` depends on `value`, which may be the result of a step.
    fn deciding(
        self,
        kind: &'static str,
        code: impl ToTokens,
        value: &Expr,
        earlier: &mut Earlier<'_>,
    ) -> Node {
        let node = self.with_code(kind, code);
        match self.awaited(value, earlier) {
            Some(head) => Node { head: Some(Box::new(head)), edit: None, ..node },
            None => node,
        }
    }

    fn choice(self, choice: &ExprIf, earlier: &mut Earlier<'_>) -> Option<Node> {
        let reader = self.deeper()?;
        let otherwise = match &choice.else_branch {
            Some((_, otherwise)) => reader.arm(otherwise),
            None => {
                let at = self.source.range(&choice.then_branch).map(|(_, end)| (end, end));
                Lane { form: "absent", at, ..Lane::default() }
            }
        };
        let lanes = vec![reader.block(&choice.then_branch), otherwise];
        Some(Node { lanes, ..self.deciding("if", &choice.cond, &choice.cond, earlier) })
    }

    fn arms(self, choice: &ExprMatch, earlier: &mut Earlier<'_>) -> Option<Node> {
        let reader = self.deeper()?;
        let lane = |arm: &Arm| {
            let mut lane = reader.arm(&arm.body);
            if lane.form == "expression" {
                let body = &arm.body;
                let comma = arm.comma;
                lane.at = self.source.range(quote!(#body #comma));
            }
            Lane { label: Some(self.source.text(&arm.pat)), ..lane }
        };
        let mut lanes: Vec<_> = choice.arms.iter().map(lane).collect();
        let mut node = self.deciding("match", &choice.expr, &choice.expr, earlier);
        // One arm for each side of a `select`: the arms continue its lanes.
        let side = |word| choice.arms.iter().position(|arm| has_word(&arm.pat, &[word]));
        if let (Some(left), Some(right), 2) = (side("Left"), side("Right"), lanes.len())
            && left != right
            && let Some(first) = node.head.take_if(|head| head.kind == "first")
        {
            for (index, side) in [left, right].into_iter().zip(first.lanes) {
                lanes[index].head = side.head;
                lanes[index].label = None;
            }
            return Some(Node { kind: "first", lanes, ..Node::default() });
        }
        Some(Node { lanes, ..node })
    }

    /// The lane of a block, or of one expression in place of a block.
    fn arm(self, body: &Expr) -> Lane {
        if let Expr::Block(body) = body {
            return self.block(&body.block);
        }
        let at = self.source.range(body);
        let node = self.expression(body, &mut Earlier::default());
        let node = Node { at, is_tail: true, ..node.unwrap_or_else(|| self.closed(body)) };
        Lane { form: "expression", at, nodes: vec![node], ..Lane::default() }
    }

    /// The step, join or `select` that `expr` awaits.
    fn awaited(self, mut expr: &Expr, earlier: &mut Earlier<'_>) -> Option<Node> {
        let mut is_awaited = false;
        loop {
            if let Some(chain) = Chain::of(expr, self.saga) {
                return (is_awaited || !chain.is_future()).then(|| self.step(expr, &chain));
            }
            if (is_awaited || matches!(expr, Expr::Macro(_)))
                && let Some(node) = self.parallel(expr, earlier)
            {
                return Some(node);
            }
            is_awaited |= matches!(expr, Expr::Await(_));
            expr = inner(expr)?;
        }
    }

    fn step(self, expr: &Expr, chain: &Chain<'_>) -> Node {
        let at = self.source.range(expr);
        let first = chain.first;
        let mut node = Node { kind: chain.kind, at, edit: at, ..Node::default() };
        node.method = Some(first.method.to_string());
        node.code = first.args.last().map(|code| self.source.text(code));
        node.event = first.turbofish.as_ref().map(|types| self.source.text(&types.args));
        let mut name = if chain.kind == "call" { first.args.first() } else { None };
        for option in &chain.options {
            let text = option.args.first().map(|argument| self.source.text(argument));
            match option.method.to_string().as_str() {
                "named" => name = option.args.first(),
                "compensate" => node.compensation = text,
                "within" => node.within = text,
                _ => node.is_detached = true,
            }
        }
        match name {
            Some(Expr::Lit(ExprLit { lit: Lit::Str(name), .. })) => node.name = Some(name.value()),
            key => node.key = key.map(|key| self.source.text(key)),
        }
        node
    }

    fn parallel(self, expr: &Expr, earlier: &mut Earlier<'_>) -> Option<Node> {
        let (name, arguments) = call(expr)?;
        let reader = Self { is_answer: false, ..self.deeper()? };
        let futures = arguments.iter().map(|future| earlier.resolve(future));
        let join = name.trim_start_matches("try_").trim_end_matches(['3', '4', '5']);
        let (kind, lanes) = match (join, arguments.as_slice()) {
            ("join", [_, ..]) => ("all", futures.map(|future| reader.future(&future)).collect()),
            ("select", [_, _]) => {
                let lane = |future| Lane { head: Some(reader.single(&future)), ..fixed() };
                ("first", futures.map(lane).collect())
            }
            ("join_all", [Expr::MethodCall(list)]) if list.method == "map" => {
                let Expr::Closure(each) = list.args.first()? else { return None };
                let label = Some(self.source.text(&list.receiver));
                ("all", vec![Lane { label, ..reader.future(&each.body) }])
            }
            _ => return None,
        };
        Some(Node { kind, at: self.source.range(expr), lanes, ..Node::default() })
    }

    fn future(self, future: &Expr) -> Lane {
        if let Expr::Async(future) = future {
            return self.block(&future.block);
        }
        let node = Node { is_tail: true, ..self.single(future) };
        Lane { form: "future", at: node.at, nodes: vec![node], ..Lane::default() }
    }

    /// A future as one node.
    fn single(self, future: &Expr) -> Node {
        match Chain::of(future, self.saga) {
            Some(chain) => self.step(future, &chain),
            None => self
                .parallel(future, &mut Earlier::default())
                .unwrap_or_else(|| self.with_code("block", future)),
        }
    }
}

impl Earlier<'_> {
    /// The future that `argument` is, or that an earlier statement has bound to it.
    fn resolve(&mut self, argument: &Expr) -> Expr {
        let argument = unpinned(argument);
        let Some(name) = variable(&argument) else { return argument };
        let bound = self.statements.iter().enumerate().rev().find_map(|(index, statement)| {
            binding(statement).filter(|(bound, _)| *bound == name).map(|(_, value)| (index, value))
        });
        let Some((index, value)) = bound else { return argument };
        self.used = Some(self.used.map_or(index, |used| used.min(index)));
        unpinned(value)
    }
}

/// `future` without `pin!` or `Box::pin`.
fn unpinned(future: &Expr) -> Expr {
    match call(future) {
        Some((name, mut arguments)) if name == "pin" && arguments.len() == 1 => arguments.remove(0),
        _ => future.clone(),
    }
}

/// A lane that has no place in the code.
fn fixed() -> Lane {
    Lane { form: "fixed", ..Lane::default() }
}

/// True for a statement without a semicolon.
fn is_open(statement: &Stmt) -> bool {
    match statement {
        Stmt::Expr(_, semicolon) => semicolon.is_none(),
        Stmt::Macro(call) => call.semi_token.is_none(),
        Stmt::Local(_) | Stmt::Item(_) => false,
    }
}
