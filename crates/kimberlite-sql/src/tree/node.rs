//! The nodes of the tree. They are immutable and shared, so using an expression twice is cheap.

use std::borrow::Cow;
use std::rc::Rc;

use crate::interface::{Comparison, Index, SortType};

/// The function that ends the trial of a condition, and absorbs its errors.
pub(crate) const TRIED: &str = "kimberlite_tried";

/// The functions that fail for some values.
const FALLIBLE: [&str; 21] = [
    "kimberlite_boolean",
    "kimberlite_certain",
    "kimberlite_convert",
    "kimberlite_dated",
    "kimberlite_decimal",
    "kimberlite_decimal_key",
    "kimberlite_extreme",
    "kimberlite_in_order",
    "kimberlite_integral",
    "kimberlite_not_date",
    "kimberlite_number",
    "kimberlite_ordinal",
    "kimberlite_rank",
    "kimberlite_remainder",
    "kimberlite_time",
    "kimberlite_to_decimal",
    "kimberlite_unmistaken",
    "mod",
    "parse_duration",
    "parse_time",
    "unbase64",
];
/// Further such functions, whose calls have [`Trait::Check`].
const CHECKS: [&str; 3] = ["kimberlite_modifier", "kimberlite_numeric", "kimberlite_printed"];

/// An expression, a clause or a query. The default is empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sql(Option<Rc<Node>>);

#[derive(Clone, Debug)]
struct Node {
    shape: Shape,
    children: Vec<Sql>,
    /// For a call that the user wrote, its byte in the statement and the trait of its function.
    origin: Option<(usize, Option<Trait>)>,
    meaning: Option<Box<Meaning>>,
    size: usize,
    traits: u16,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Shape {
    /// A keyword, a generated constant, or a name where it is defined.
    Word(String),
    /// A constant as the user wrote it.
    Literal(String),
    Parameter(u16),
    /// A use of a result column's alias or of a common table expression.
    Name(String),
    Column(Box<ColumnRef>),
    Call(Cow<'static, str>),
    /// An operator between two children, in parentheses.
    Infix(Cow<'static, str>),
    Cast(&'static str),
    Collate(&'static str),
    /// `+child`, which has the child's value without its affinity.
    Bare,
    /// The children in parentheses, separated by commas.
    Row,
    /// The children with this separator.
    List(&'static str),
    /// Its child is a SELECT.
    Query,
    /// A call and its window.
    Over,
    /// Syntax that no later step needs to recognize, with `{}` for each child.
    Syntax(&'static str),
}

/// What a node or any of its descendants has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Trait {
    Column = 1,
    Name = 2,
    Query = 4,
    /// A call whose value changes each time.
    Random = 8,
    /// A call that may be an aggregate or a window function.
    Aggregate = 16,
    Collation = 32,
    In = 64,
    /// An operation that reads no column, which SQLite may evaluate only once.
    ConstantPart = 128,
    /// Stored data, or a value that the caller has found in it.
    Found = 256,
    /// A check that fails on text which a join may be meant to exclude.
    Check = 512,
    /// A call or a computed column that can fail in some rows.
    Fallible = 1024,
}

/// A column of a table in a FROM clause.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ColumnRef {
    /// The table's alias, which is unique in the statement.
    pub(crate) table: String,
    pub(crate) name: String,
    pub(crate) info: ColumnInfo,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ColumnInfo {
    pub(crate) declared_type: &'static str,
    pub(crate) collation: &'static str,
    pub(crate) facts: ColumnFacts,
}

impl ColumnInfo {
    /// A stored value without a type or an index, such as that of a JSON path.
    pub(crate) const PLAIN: ColumnInfo = ColumnInfo {
        declared_type: "",
        collation: "BINARY",
        facts: ColumnFacts { index: Index::None, evaluation: Evaluation::Stored, may_fail: false },
    };
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ColumnFacts {
    pub(crate) index: Index,
    pub(crate) evaluation: Evaluation,
    /// Whether its expression has [`Trait::Fallible`].
    pub(crate) may_fail: bool,
}

/// What reading a column involves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Evaluation {
    Stored,
    /// All of it is computed for each row, so an error concerns only that row.
    PerRow,
    /// SQLite may reuse a part of it for other rows.
    #[default]
    Shared,
}

/// What a condition means to the planner.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meaning {
    pub(crate) compared: Option<Compared>,
    pub(crate) membership: Option<Membership>,
    pub(crate) seeks: Vec<Seek>,
}

/// A comparison, with its operands after conversion.
#[derive(Clone, Debug)]
pub(crate) struct Compared {
    pub(crate) sides: [Sql; 2],
    /// The operands before their conversion. If one is NULL, so is its side.
    pub(crate) operands: [Sql; 2],
    pub(crate) comparison: Comparison,
    /// Whether it uses SQLite's operator, which tables can see.
    pub(crate) is_direct: bool,
    /// Whether it agrees with [`Scalar::compare`](crate::Scalar::compare).
    pub(crate) is_by_value: bool,
    pub(crate) sortable: [Option<Sortable>; 2],
    /// The order that both operands follow, even if they are computed.
    pub(crate) order: Option<SortType>,
}

/// An operand whose type lets a lookup sort by it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sortable {
    pub(crate) sort_type: SortType,
    /// Whether it is one column of a view, converted to its declared type.
    pub(crate) is_converted: bool,
}

/// An IN, which holds only if the operands of one of its pairs are equal.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) pairs: Vec<[Sql; 2]>,
    /// The subquery whose rows the right operand reads.
    pub(crate) query: Option<Sql>,
}

/// A condition that holds only if an indexed field has one of the sought values.
#[derive(Clone, Debug)]
pub(crate) struct Seek {
    pub(crate) field: IndexedField,
    pub(crate) sought: Sought,
}

/// Leads from a JSON value to the index on it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IndexedField {
    /// Any column of the value's table, possibly through subqueries.
    pub(crate) column: Sql,
    /// The number of the JSON path.
    pub(crate) path: usize,
    /// Whether a value that is not an integer is an error.
    pub(crate) is_integer: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum Sought {
    Values(Vec<Sql>),
    /// An expression for each row of what follows FROM.
    Query {
        value: Sql,
        from: Sql,
    },
}

/// A use of a table, an alias or a common table expression.
pub(crate) struct Mention<'a> {
    pub(crate) name: &'a str,
    pub(crate) sql: &'a Sql,
    pub(crate) is_in_subquery: bool,
}

impl Sql {
    pub(crate) fn new(shape: Shape, children: Vec<Sql>) -> Sql {
        Sql::located(shape, children, None)
    }

    fn located(shape: Shape, children: Vec<Sql>, origin: Option<(usize, Option<Trait>)>) -> Sql {
        let mut traits = children.iter().fold(0, |all, child| all | child.traits());
        let (text, own) = match &shape {
            Shape::Word(text) | Shape::Literal(text) => (text.len(), None),
            Shape::Name(name) => (name.len(), Some(Trait::Name)),
            Shape::Column(it) => (it.table.len() + it.name.len(), Some(Trait::Column)),
            Shape::Call(name) => (name.len(), origin.and_then(|(_, class)| class)),
            Shape::Infix(operator) => (operator.len(), (operator == "IN").then_some(Trait::In)),
            Shape::Collate(name) => (name.len(), Some(Trait::Collation)),
            Shape::Query => (0, Some(Trait::Query)),
            Shape::Over => (6, Some(Trait::Aggregate)),
            Shape::Cast(text) | Shape::Syntax(text) => (text.len(), None),
            Shape::Parameter(_) | Shape::Bare | Shape::Row | Shape::List(_) => (1, None),
        };
        traits |= own.map_or(0, |own| own as u16);
        traits = with_failures(&shape, traits);
        if matches!(shape, Shape::Call(_) | Shape::Infix(_) | Shape::Cast(_) | Shape::Syntax(_))
            && traits & Trait::Column as u16 == 0
        {
            traits |= Trait::ConstantPart as u16;
        }
        let sizes = children.iter().map(|child| child.size().saturating_add(2));
        let size = sizes.fold(text, usize::saturating_add);
        Sql(Some(Rc::new(Node { shape, children, origin, meaning: None, size, traits })))
    }

    pub(crate) fn leaf(shape: Shape) -> Sql {
        Sql::new(shape, Vec::new())
    }

    pub(crate) fn name(name: &str) -> Sql {
        Sql::leaf(Shape::Name(name.to_string()))
    }

    pub(crate) fn column(table: &str, name: &str, info: ColumnInfo) -> Sql {
        let (table, name) = (table.to_string(), name.to_string());
        Sql::leaf(Shape::Column(Box::new(ColumnRef { table, name, info })))
    }

    pub(crate) fn call(name: impl Into<Cow<'static, str>>, arguments: Vec<Sql>) -> Sql {
        Sql::new(Shape::Call(name.into()), arguments)
    }

    /// A call that the user wrote at byte `at`.
    pub(crate) fn user_call(
        name: String,
        arguments: Vec<Sql>,
        at: usize,
        class: Option<Trait>,
    ) -> Sql {
        Sql::located(Shape::Call(name.into()), arguments, Some((at, class)))
    }

    pub(crate) fn row(fields: impl IntoIterator<Item = Sql>) -> Sql {
        Sql::new(Shape::Row, Vec::from_iter(fields))
    }

    pub(crate) fn list(separator: &'static str, items: impl IntoIterator<Item = Sql>) -> Sql {
        Sql::new(Shape::List(separator), Vec::from_iter(items))
    }

    /// Joins terms with AND or OR as a balanced tree, because SQLite limits an expression's depth.
    pub(crate) fn balanced(terms: &[Sql], operator: &'static str) -> Sql {
        match terms.split_at(terms.len() / 2) {
            ([], []) => u8::from(operator == "AND").into(),
            ([], [only]) => only.clone(),
            (a, b) => Sql::balanced(a, operator).infix(operator, Sql::balanced(b, operator)),
        }
    }

    pub(crate) fn infix(&self, symbol: impl Into<Cow<'static, str>>, right: impl Into<Sql>) -> Sql {
        Sql::new(Shape::Infix(symbol.into()), vec![self.clone(), right.into()])
    }

    /// A new node with this one as its only child.
    pub(crate) fn within(&self, shape: Shape) -> Sql {
        Sql::new(shape, vec![self.clone()])
    }

    pub(crate) fn cast(&self, type_name: &'static str) -> Sql {
        self.within(Shape::Cast(type_name))
    }

    /// A SELECT in parentheses.
    pub(crate) fn subquery(&self) -> Sql {
        self.within(Shape::Query).within(Shape::Row)
    }

    /// Adds a clause at the end.
    pub(crate) fn append(&mut self, clause: impl Into<Sql>) {
        *self = Sql::list("", [std::mem::take(self), clause.into()]);
    }

    pub(crate) fn shape(&self) -> &Shape {
        self.0.as_ref().map_or(const { &Shape::Syntax("") }, |node| &node.shape)
    }

    pub(crate) fn children(&self) -> &[Sql] {
        self.0.as_ref().map_or(&[], |node| &node.children)
    }

    pub(super) fn at(&self) -> Option<usize> {
        Some(self.0.as_ref()?.origin?.0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The approximate length of its text, which also bounds the work of visiting it.
    pub(crate) fn size(&self) -> usize {
        self.0.as_ref().map_or(0, |node| node.size)
    }

    fn traits(&self) -> u16 {
        self.0.as_ref().map_or(0, |node| node.traits)
    }

    pub(crate) fn has(&self, wanted: Trait) -> bool {
        self.traits() & wanted as u16 != 0
    }

    /// Whether it reads any column, alias or common table expression.
    pub(crate) fn has_mentions(&self) -> bool {
        self.has(Trait::Column) || self.has(Trait::Name)
    }

    pub(crate) fn as_column(&self) -> Option<&ColumnRef> {
        if let Shape::Column(column) = self.shape() { Some(column) } else { None }
    }

    pub(crate) fn as_literal(&self) -> Option<&str> {
        if let Shape::Literal(text) = self.shape() { Some(text) } else { None }
    }

    pub(crate) fn as_parameter(&self) -> Option<u16> {
        if let Shape::Parameter(number) = self.shape() { Some(*number) } else { None }
    }

    /// The function's name, if it is a call.
    pub(crate) fn function(&self) -> Option<&str> {
        if let Shape::Call(name) = self.shape() { Some(name) } else { None }
    }

    pub(crate) fn is_fallible_call(&self) -> bool {
        self.function().is_some_and(|name| FALLIBLE.contains(&name) || CHECKS.contains(&name))
    }

    pub(crate) fn is_string(&self) -> bool {
        self.as_literal().is_some_and(|text| text.starts_with('\''))
    }

    /// The operand of a [`Shape::Bare`], or else the node itself.
    pub(crate) fn with_affinity(&self) -> &Sql {
        if *self.shape() == Shape::Bare { &self.children()[0] } else { self }
    }

    fn operands(&self, symbol: &str) -> Option<[&Sql; 2]> {
        match (self.shape(), self.children()) {
            (Shape::Infix(own), [left, right]) if own == symbol => Some([left, right]),
            _ => None,
        }
    }

    /// The operands of a tree of ANDs, from left to right.
    pub(crate) fn conjuncts(&self) -> Vec<&Sql> {
        let (mut terms, mut pending) = (Vec::new(), vec![self]);
        while let Some(term) = pending.pop() {
            match term.operands("AND") {
                Some([left, right]) => pending.extend([right, left]),
                None => terms.push(term),
            }
        }
        terms
    }

    /// The conjuncts of both operands, if it is an OR.
    pub(crate) fn branches(&self) -> Option<[Vec<&Sql>; 2]> {
        Some(self.operands("OR")?.map(Sql::conjuncts))
    }

    /// The JSON value from which it extracts a constant path.
    pub(crate) fn extracts_from(&self) -> Option<&Sql> {
        let [json, path] = self.children() else { return None };
        let is_extraction = matches!(self.function(), Some("json_extract" | "kimberlite_written"))
            || self.operands("->").or(self.operands("->>")).is_some();
        (is_extraction && path.is_string()).then_some(json)
    }

    fn meaning(&self) -> Option<&Meaning> {
        self.0.as_ref()?.meaning.as_deref()
    }

    pub(crate) fn compared(&self) -> Option<&Compared> {
        self.meaning()?.compared.as_ref()
    }

    pub(crate) fn membership(&self) -> Option<&Membership> {
        self.meaning()?.membership.as_ref()
    }

    pub(crate) fn seeks(&self) -> &[Seek] {
        self.meaning().map_or(&[], |meaning| &meaning.seeks)
    }

    fn node_mut(&mut self) -> &mut Node {
        Rc::make_mut(self.0.as_mut().expect("a condition is never empty"))
    }

    /// Gives [`Trait::Found`] to the node, and to each operand if it is an AND or an OR.
    pub(crate) fn found(mut self) -> Sql {
        let has_terms = self.operands("AND").or(self.operands("OR")).is_some();
        let node = self.node_mut();
        node.traits |= Trait::Found as u16;
        for term in node.children.iter_mut().filter(|_| has_terms) {
            *term = std::mem::take(term).found();
        }
        self
    }

    /// Lets the rewriter say what a condition means.
    pub(crate) fn meaning_mut(&mut self) -> &mut Meaning {
        self.node_mut().meaning.get_or_insert_default()
    }

    /// Calls another function that means the same to the planner.
    pub(crate) fn set_function(&mut self, name: &'static str) {
        self.node_mut().shape = Shape::Call(name.into());
    }

    pub(crate) fn mentions(&self) -> Vec<Mention<'_>> {
        let (mut found, mut pending) = (Vec::new(), vec![(self, false)]);
        while let Some((sql, is_in_subquery)) = pending.pop() {
            match sql.shape() {
                Shape::Name(name) => found.push(Mention { name, sql, is_in_subquery }),
                Shape::Column(it) => found.push(Mention { name: &it.table, sql, is_in_subquery }),
                shape => {
                    let is_inside = is_in_subquery || *shape == Shape::Query;
                    let children = sql.children().iter().rev().filter(|it| it.has_mentions());
                    pending.extend(children.map(|child| (child, is_inside)));
                }
            }
        }
        found
    }

    /// Offers `edit` each node that has mentions, from the root down, until it replaces one. A
    /// condition that changes loses its meaning.
    pub(crate) fn replace(&self, edit: &mut dyn FnMut(&Sql) -> Option<Sql>) -> Sql {
        self.changed(edit).unwrap_or_else(|| self.clone())
    }

    fn changed(&self, edit: &mut dyn FnMut(&Sql) -> Option<Sql>) -> Option<Sql> {
        self.has_mentions().then_some(())?;
        edit(self).or_else(|| {
            let mut children = None;
            for (index, child) in self.children().iter().enumerate() {
                if let Some(new) = child.changed(edit) {
                    children.get_or_insert_with(|| self.children().to_vec())[index] = new;
                }
            }
            Some(Sql::located(self.shape().clone(), children?, self.0.as_ref()?.origin))
        })
    }

    /// Replaces the uses of result columns' aliases.
    pub(crate) fn inline(&self, expression_of: &dyn Fn(&str) -> Option<Sql>) -> Sql {
        self.replace(&mut |sql| match sql.shape() {
            Shape::Name(alias) => expression_of(alias),
            _ => None,
        })
    }
}

/// Adds to a node's traits whether it can fail in some rows but not in others.
fn with_failures(shape: &Shape, traits: u16) -> u16 {
    const BOTH: u16 = Trait::Check as u16 | Trait::Fallible as u16;
    let varies = traits & (Trait::Column as u16 | Trait::Name as u16) != 0;
    match shape {
        Shape::Call(name) if name == TRIED => traits & !BOTH,
        Shape::Call(name) if varies && CHECKS.contains(&&**name) => traits | BOTH,
        Shape::Call(name) if varies && FALLIBLE.contains(&&**name) => {
            traits | Trait::Fallible as u16
        }
        Shape::Column(column) if column.info.facts.may_fail => traits | Trait::Fallible as u16,
        _ => traits,
    }
}

/// Nodes are equal if they compute the same, wherever the user wrote them.
impl PartialEq for Sql {
    fn eq(&self, other: &Sql) -> bool {
        self.size() == other.size()
            && self.shape() == other.shape()
            && self.children() == other.children()
    }
}

impl From<&Sql> for Sql {
    fn from(sql: &Sql) -> Sql {
        sql.clone()
    }
}

macro_rules! words_from {
    ($($type:ty),*) => {$(
        impl From<$type> for Sql {
            fn from(word: $type) -> Sql {
                Sql::leaf(Shape::Word(word.to_string()))
            }
        }
    )*};
}

words_from!(&str, String, &String, u8, usize, i64, i128);
