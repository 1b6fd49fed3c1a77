//! A generated shop, and an analyst's queries. In SQL, `o:total` stands for `o.data ->> 'total'`.

/// Each stream, the fields that SQLite indexes, and its share of 40,000 events.
pub const STREAMS: [(&str, &[&str], u64); 6] = [
    ("items", &["order", "sku"], 31_200),
    ("orders", &["order", "customer"], 7_800),
    ("customers", &["customer", "city"], 800),
    ("products", &["sku", "supplier"], 180),
    ("suppliers", &["supplier", "city"], 16),
    ("cities", &["city"], 4),
];

pub const QUERIES: [(&str, &str); 10] = [
    (
        "2 tables: revenue by status",
        "SELECT o:status, sum(i:cents * i:quantity) FROM orders o JOIN items i ON i:order = o:order \
         GROUP BY 1",
    ),
    (
        "3 tables: revenue by segment",
        "SELECT c:segment, sum(i:cents) FROM customers c JOIN orders o ON o:customer = c:customer \
         JOIN items i ON i:order = o:order WHERE o:status <> 'returned' GROUP BY 1",
    ),
    (
        "4 tables: one segment's categories",
        "SELECT p:category, sum(i:quantity) FROM customers c, orders o, items i, products p \
         WHERE c:customer = o:customer AND o:order = i:order AND i:sku = p:sku \
         AND c:segment = 'clinic' GROUP BY 1",
    ),
    (
        "5 tables: local purchases",
        "SELECT count(*), sum(i:cents) FROM customers c, suppliers s, orders o, products p, items i \
         WHERE c:city = s:city AND c:customer = o:customer AND o:order = i:order \
         AND i:sku = p:sku AND p:supplier = s:supplier",
    ),
    (
        "6 tables: half a year by origin",
        "SELECT t:country, c:segment, sum(i:cents) \
         FROM cities t, suppliers s, products p, items i, orders o, customers c \
         WHERE t:city = s:city AND s:supplier = p:supplier AND p:sku = i:sku \
         AND i:order = o:order AND o:customer = c:customer AND o:day >= '2026-07-01' GROUP BY 1, 2",
    ),
    (
        "correlated sum of each order",
        "SELECT count(*) FROM orders o \
         WHERE o:paid < (SELECT sum(i:cents) FROM items i WHERE i:order = o:order)",
    ),
    (
        "correlated average of each customer",
        "SELECT count(*) FROM orders o \
         WHERE o:paid > (SELECT avg(b:paid) FROM orders b WHERE b:customer = o:customer)",
    ),
    (
        "NOT EXISTS: no large item",
        "SELECT count(*), sum(o:paid) FROM orders o \
         WHERE NOT EXISTS (SELECT 1 FROM items i WHERE i:order = o:order AND i:quantity > 8)",
    ),
    (
        "LEFT JOIN: no return",
        "SELECT count(*) FROM customers c LEFT JOIN orders o \
         ON o:customer = c:customer AND o:status = 'returned' WHERE o:order IS NULL",
    ),
    ("2 tables: count only", "SELECT count(*) FROM orders o JOIN items i ON i:order = o:order"),
];

/// Orders with typed columns. Each is valid for ten order numbers.
pub const TYPED: &str = "WITH t AS (SELECT o:status AS status, CAST(o:order AS INTEGER) AS n, \
    CAST(o:order + 9 AS INTEGER) AS until FROM orders o)";

/// Queries that SQLite cannot run, or only in quadratic time. They follow [`TYPED`].
pub const SHAPES: [(&str, &str); 4] = [
    (
        "a cycle with a key of two values",
        "SELECT count(*) FROM customers c, items i, orders o \
         WHERE c:city % 2 = i:quantity % 2 AND c:customer = o:customer AND o:order = i:order",
    ),
    (
        "the previous order with the same status",
        "SELECT sum(n - (SELECT b.n FROM t b WHERE b.status = a.status AND b.n < a.n \
         ORDER BY b.n DESC LIMIT 1)) FROM t a",
    ),
    (
        "intervals with the same status",
        "SELECT count(b.n) FROM t a LEFT JOIN t b \
         ON b.status = a.status AND a.n BETWEEN b.n AND b.until",
    ),
    ("an exact sum of products", "SELECT sum(CAST(i:cents AS DECIMAL(9, 2)) * 1.19) FROM items i"),
];

/// Expands the abbreviated fields.
pub fn expand(query: &str) -> String {
    let mut parts = query.split(':');
    let mut sql = parts.next().unwrap_or_default().to_string();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_lowercase());
        sql += &format!(".data ->> '{}'{rest}", &part[..part.len() - rest.len()]);
    }
    sql
}

/// The size of each stream in a shop with this many events.
pub fn counts(events: u64) -> [u64; 6] {
    STREAMS.map(|(_, _, share)| share * events / 40_000)
}

/// Items follow the order of their orders. All other references are random.
pub fn event(stream: &str, n: u64, counts: [u64; 6]) -> String {
    let [_, orders, customers, products, suppliers, cities] = counts;
    let mut state = n.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ stream.len() as u64;
    let mut below = |end: u64| {
        state = (state ^ state >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9).wrapping_add(1);
        (state >> 24) % end
    };
    let fields = match stream {
        "items" => {
            let (order, sku, quantity, cents) =
                (n / 4, below(products), 1 + below(10), below(9_000));
            format!(r#""order":{order},"sku":"P-{sku}","quantity":{quantity},"cents":{cents}"#)
        }
        "orders" => {
            let status = ["open", "paid", "shipped", "delivered", "returned"][below(5) as usize];
            let (customer, paid, day) = (below(customers), below(36_000), n * 12 * 28 / orders);
            let day = format!("2026-{:02}-{:02}", 1 + day / 28, 1 + day % 28);
            format!(r#""order":{n},"customer":{customer},"status":"{status}","#)
                + &format!(r#""day":"{day}","paid":{paid}"#)
        }
        "customers" => {
            let segment = ["clinic", "hospital", "pharmacy", "private"][below(4) as usize];
            format!(r#""customer":{n},"segment":"{segment}","city":{}"#, below(cities))
        }
        "products" => {
            format!(r#""sku":"P-{n}","supplier":{},"category":{}"#, below(suppliers), below(30))
        }
        "suppliers" => format!(r#""supplier":{n},"city":{}"#, below(cities)),
        _ => format!(r#""city":{n},"country":"country {}""#, below(10)),
    };
    format!(r#"{{{fields},"source":"web shop","note":"entered by clerk {}"}}"#, below(1_000))
}
