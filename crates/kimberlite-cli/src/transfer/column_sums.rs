//! Recognizes a row of totals by its values, for footers that are shaped like data.

/// How strongly a row's values suggest that it sums up the rows above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TotalEvidence {
    /// Round or few numbers can add up by chance.
    Weak,
    Strong,
}

#[derive(Clone, Default)]
struct ColumnSum {
    sum: i128,
    largest: i128,
    /// The number of cells other than 0.
    terms: u64,
}

/// The running sum of each column.
pub(super) struct ColumnSums(Vec<ColumnSum>);

impl ColumnSums {
    pub(super) fn new(columns: usize) -> ColumnSums {
        ColumnSums(vec![ColumnSum::default(); columns])
    }

    /// Adds a row, and reports whether one of its cells is the sum of its column so far.
    pub(super) fn add<'a>(&mut self, row: impl Iterator<Item = &'a str>) -> Option<TotalEvidence> {
        self.0.iter_mut().zip(row).filter_map(|(column, cell)| column.add(hundredths(cell)?)).max()
    }
}

impl ColumnSum {
    fn add(&mut self, value: i128) -> Option<TotalEvidence> {
        let ColumnSum { sum, largest, terms } = *self;
        (value != 0).then_some(())?;
        *self = ColumnSum { sum: sum + value, largest: largest.max(value.abs()), terms: terms + 1 };
        (value == sum).then_some(())?;
        let significant_digits = value.abs().to_string().trim_end_matches('0').len();
        match (terms, significant_digits) {
            // After a refund, a repeated payment equals the sum too.
            (3.., 4..) if value.abs() > largest => Some(TotalEvidence::Strong),
            (3.., _) | (2, 2..) => Some(TotalEvidence::Weak),
            _ => None,
        }
    }
}

/// An amount with a decimal point or comma. Three decimals are taken for thousands, which scales
/// a whole column alike.
fn hundredths(cell: &str) -> Option<i128> {
    let size = cell.trim_matches([' ', '+', '-', '$', '€', '£']);
    let (mut digits, mut decimals) = (0i64, None);
    for byte in size.bytes() {
        match byte {
            b'0'..=b'9' => {
                digits = digits.checked_mul(10)?.checked_add(i64::from(byte - b'0'))?;
                decimals = decimals.map(|count| count + 1);
            }
            b'.' | b',' => decimals = Some(0),
            b' ' | b'\'' => {}
            _ => return None,
        }
    }
    let sign = if cell.contains('-') { -1 } else { 1 };
    Some(sign * i128::from(digits) * 10i128.pow(2 - decimals.filter(|n| *n <= 2).unwrap_or(0)))
}
