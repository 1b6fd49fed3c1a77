//! The figures of several rounds, and how they are formatted.

/// One figure per round, sorted.
#[derive(Clone, Default)]
pub struct Figures(Vec<f64>);

impl Figures {
    /// Adds a round's figure.
    pub fn push(&mut self, figure: f64) {
        let index = self.0.partition_point(|other| other.total_cmp(&figure).is_le());
        self.0.insert(index, figure);
    }

    /// The median.
    pub fn median(&self) -> f64 {
        self.0.get(self.0.len() / 2).copied().unwrap_or(0.0)
    }

    /// A 95 % confidence interval of the median, from order statistics, so it assumes no particular
    /// distribution. With fewer than nine figures, it is their whole range.
    pub fn interval(&self) -> (f64, f64) {
        // The number of figures below the true median is binomial, with this standard deviation.
        let (count, deviation) = (self.0.len() as f64, (self.0.len() as f64).sqrt() / 2.0);
        let excluded = ((count - 1.0) / 2.0 - 1.96 * deviation).max(0.0) as usize;
        let low = self.0.get(excluded).copied().unwrap_or(0.0);
        (low, self.0.iter().rev().nth(excluded).copied().unwrap_or(0.0))
    }

    /// The minimum.
    pub fn low(&self) -> f64 {
        self.0.first().copied().unwrap_or(0.0)
    }

    /// The maximum.
    pub fn high(&self) -> f64 {
        self.0.last().copied().unwrap_or(0.0)
    }
}

impl FromIterator<f64> for Figures {
    fn from_iter<I: IntoIterator<Item = f64>>(all: I) -> Figures {
        let mut figures = Figures::default();
        all.into_iter().for_each(|figure| figures.push(figure));
        figures
    }
}

/// The median of some figures.
pub fn median(all: impl IntoIterator<Item = f64>) -> f64 {
    Figures::from_iter(all).median()
}

/// Formats a figure with three significant digits.
pub fn short(figure: f64) -> String {
    match figure.abs() {
        f if f >= 999.5e6 => format!("{:.2}G", figure / 1e9),
        f if f >= 99.95e6 => format!("{:.0}M", figure / 1e6),
        f if f >= 9.995e6 => format!("{:.1}M", figure / 1e6),
        f if f >= 999.5e3 => format!("{:.2}M", figure / 1e6),
        f if f >= 99.95e3 => format!("{:.0}k", figure / 1e3),
        f if f >= 9_999.5 => format!("{:.1}k", figure / 1e3),
        f if f >= 99.95 => format!("{figure:.0}"),
        f if f >= 9.995 => format!("{figure:.1}"),
        _ => format!("{figure:.2}"),
    }
}

/// Formats a count without superfluous digits: 1, 250, 2.5k, 100k.
pub fn count(number: f64) -> String {
    match number.abs() {
        n if n >= 1e9 => format!("{}G", number / 1e9),
        n if n >= 1e6 => format!("{}M", number / 1e6),
        n if n >= 1e3 => format!("{}k", number / 1e3),
        _ => format!("{}", (number * 1e6).round() / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Figures have three digits at every size; rounding never adds a fourth.
    #[test]
    fn writes_three_digits() {
        let cases = [
            (0.0, "0.00"),
            (1.234, "1.23"),
            (9.996, "10.0"),
            (99.96, "100"),
            (1234.0, "1234"),
            (12_345.0, "12.3k"),
            (999_600.0, "1.00M"),
            (12_340_000.0, "12.3M"),
            (2_500_000_000.0, "2.50G"),
            (-70.04, "-70.0"),
        ];
        for (figure, text) in cases {
            assert_eq!(short(figure), text);
        }
    }

    /// The bounds are the ranks that the binomial distribution gives for 95 %.
    #[test]
    fn intervals_have_the_binomial_ranks() {
        for (count, low, high) in [(3, 1, 3), (8, 1, 8), (9, 2, 8), (20, 6, 15), (100, 40, 61)] {
            let figures = Figures::from_iter((1..=count).rev().map(f64::from));
            assert_eq!(figures.interval(), (f64::from(low), f64::from(high)), "{count}");
        }
    }

    /// The median does not depend on the order, and counts are short.
    #[test]
    fn finds_medians_and_formats_counts() {
        assert_eq!(median([3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median([]), 0.0);
        assert_eq!(count(2_500.0), "2.5k");
    }
}
