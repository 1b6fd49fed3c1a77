//! Exact decimal numbers of up to 38 digits.
//!
//! SQLite holds a decimal as a string with exactly its type's scale, such as `-12.50`. Equal values
//! of one type are therefore equal strings, and they are compared and sorted by [`Decimal::key`].

use std::fmt;

use i256::I256;

use crate::scalar::Scalar;

const ZERO: I256 = I256::from_u8(0);
const MAX_DIGITS: u8 = 38;
/// The scale of a quotient, unless an operand has a larger one.
const QUOTIENT_SCALE: u8 = 16;
/// A real distinguishes all decimals with this many digits.
const REAL_DIGITS: usize = 15;
/// The powers of ten up to [`MAX_DIGITS`].
const POWERS: [i128; MAX_DIGITS as usize + 1] = {
    let (mut powers, mut at) = ([1; MAX_DIGITS as usize + 1], 1);
    while at < powers.len() {
        powers[at] = 10 * powers[at - 1];
        at += 1;
    }
    powers
};

/// The type of a decimal expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecimalType {
    /// The number of digits.
    pub precision: u8,
    /// The number of digits after the point.
    pub scale: u8,
    /// Whether its values were rounded to this scale, so that a product need not keep all digits.
    pub is_rounded: bool,
    #[doc(hidden)]
    pub returned: Returned,
}

/// How a result column returns a decimal. `CAST(x AS DECIMAL(9, 2))` has always returned a number,
/// and programs depend on that. Of two operands, the later variant applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(clippy::enum_variant_names)] // `Returned::AsNumber` reads as a phrase.
#[doc(hidden)]
pub enum Returned {
    /// As an integer or real that has the same digits, or else it fails.
    AsNumber,
    /// As the nearest real, because its scale is not one that the statement chose.
    AsNearestReal,
    AsDecimal,
}

impl DecimalType {
    #[doc(hidden)]
    pub const ADVICE: &str = "write decimal(12, 2) for 12 digits, of which 2 follow the \
        point; the most is 38";
    /// The type of a number whose scale is unknown.
    pub const UNSIZED: DecimalType = DecimalType {
        precision: MAX_DIGITS,
        scale: QUOTIENT_SCALE,
        is_rounded: true,
        returned: Returned::AsNearestReal,
    };

    /// `None` unless the precision is from 1 to 38, and the scale is at most that.
    pub fn new(precision: u8, scale: u8) -> Option<DecimalType> {
        ((1..=MAX_DIGITS).contains(&precision) && scale <= precision)
            .then_some(DecimalType { precision, ..DecimalType::widest(scale) })
    }

    /// Reads a type's name, such as `DECIMAL(12,2)` or `decimal(12,2)`.
    pub fn named(name: &str) -> Option<DecimalType> {
        let size = name.strip_prefix("DECIMAL(").or_else(|| name.strip_prefix("decimal("))?;
        let (precision, scale) = size.strip_suffix(')')?.split_once(',')?;
        DecimalType::new(precision.parse().ok()?, scale.parse().ok()?)
    }

    /// The widest type with this scale.
    pub fn widest(scale: u8) -> DecimalType {
        let (scale, returned) = (scale.min(MAX_DIGITS), Returned::AsNumber);
        DecimalType { precision: MAX_DIGITS, scale, is_rounded: false, returned }
    }

    /// The same type, which is returned at least as precisely as `returned` says.
    pub fn at_least(self, returned: Returned) -> DecimalType {
        DecimalType { returned: self.returned.max(returned), ..self }
    }

    /// A type for the values of both.
    pub fn or(self, other: DecimalType) -> DecimalType {
        let scale = self.scale.max(other.scale);
        let whole = (self.precision - self.scale).max(other.precision - other.scale);
        let is_rounded = self.is_rounded || other.is_rounded;
        let returned = self.returned.max(other.returned);
        DecimalType { precision: MAX_DIGITS.min(whole + scale), scale, is_rounded, returned }
    }

    /// The type of `self + other`, or with `-`, `*`, `/` or `%`. `None` if a product needs more than
    /// 38 digits after the point.
    pub fn arithmetic(self, operator: &str, other: DecimalType) -> Option<DecimalType> {
        let common = DecimalType { precision: MAX_DIGITS, ..self.or(other) };
        match operator {
            "/" => Some(common.or(DecimalType::UNSIZED)),
            "*" if !common.is_rounded => {
                let product = DecimalType::new(MAX_DIGITS, self.scale + other.scale)?;
                let is_longer = product.scale > common.scale;
                let own = if is_longer { Returned::AsNearestReal } else { Returned::AsNumber };
                Some(product.at_least(own).at_least(common.returned))
            }
            _ => Some(common),
        }
    }

    /// Converts a value. Unless it `may_round`, further digits are an error.
    pub fn convert(self, value: Scalar<'_>, may_round: bool) -> Result<Decimal, DecimalError> {
        let (number, is_rounded) = Decimal::read(value, self.scale)?;
        if is_rounded && !may_round {
            return Err(DecimalError::TooPrecise);
        }
        Decimal::check_real(value, self.scale, may_round)?;
        Decimal::rounded(I256::from_i128(number.units), number.scale, self)
    }
}

impl fmt::Display for DecimalType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "decimal({},{})", self.precision, self.scale)
    }
}

/// Why a value or a result is not a decimal of the wanted type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum DecimalError {
    NotANumber,
    TooLarge,
    TooPrecise,
    /// The value is a real, and may have had more digits.
    Inexact,
}

impl DecimalError {
    /// What is wrong with the value, and what to do.
    pub fn advice(self) -> &'static str {
        match self {
            Self::NotANumber => "is not a number (skip placeholders with nullif(x, 'n/a'))",
            Self::TooLarge => {
                "overflows (use a larger precision, or round operands; the most is 38)"
            }
            Self::TooPrecise => {
                "has too many digits after the point (use a larger scale, or round it with \
                 CAST(x AS DECIMAL(12, 2)))"
            }
            Self::Inexact => {
                "is a floating-point number that may have lost digits (convert a field, as in \
                 data ->> 'amount', before any arithmetic, or \
                 store it as a string)"
            }
        }
    }
}

/// A number of `units` of 10 to the power of `-scale`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decimal {
    units: i128,
    scale: u8,
}

/// Whether a real's reliable digits include `scale` digits after the point.
fn reaches(real: f64, scale: u8) -> bool {
    real.abs() * 10_f64.powi(scale.into()) < 1e15
}

fn power(exponent: u8) -> I256 {
    let small = |exponent: u8| I256::from_i128(POWERS[usize::from(exponent)]);
    match exponent.checked_sub(MAX_DIGITS) {
        Some(rest @ 1..) => small(MAX_DIGITS) * small(rest),
        _ => small(exponent),
    }
}

/// Divides, and rounds half away from zero.
fn divide(dividend: I256, divisor: I256) -> I256 {
    let rest = (dividend % divisor).abs();
    let away =
        if rest >= divisor.abs() - rest { dividend.signum() * divisor.signum() } else { ZERO };
    dividend / divisor + away
}

impl Decimal {
    /// The exact value of an operand in a computation whose result has this scale.
    pub fn of(value: Scalar<'_>, scale: u8) -> Result<Decimal, DecimalError> {
        Decimal::check_real(value, scale, true)?;
        match Decimal::read(value, MAX_DIGITS)? {
            (number, false) => Ok(number),
            (_, true) => Err(DecimalError::TooPrecise),
        }
    }

    /// Rejects a real that cannot tell all numbers of this scale apart. If it `may_round`, a real
    /// with few digits is taken to be exact.
    fn check_real(value: Scalar<'_>, scale: u8, may_round: bool) -> Result<(), DecimalError> {
        let Scalar::Real(real) = value else { return Ok(()) };
        let is_short = || may_round && format!("{real:.*e}", REAL_DIGITS - 1).parse() == Ok(real);
        (reaches(real, scale) || is_short()).then_some(()).ok_or(DecimalError::Inexact)
    }

    /// A real without the digits that floating-point arithmetic makes unreliable. `None` if that
    /// would drop any of the first `scale` digits after the point.
    pub fn certain_digits(real: f64, scale: u8) -> Option<String> {
        reaches(real, scale).then(|| format!("{real:.*e}", REAL_DIGITS - 1))
    }

    /// Reads a value with at most `max_scale` digits after the point, and says if that rounded it.
    fn read(value: Scalar<'_>, max_scale: u8) -> Result<(Decimal, bool), DecimalError> {
        match value {
            Scalar::Integer(number) => Ok((Decimal { units: number.into(), scale: 0 }, false)),
            Scalar::Real(real) => Decimal::parse(format!("{real:e}").as_bytes(), max_scale),
            Scalar::Text(text) | Scalar::Bytes(text) => {
                match Decimal::parse_short(text).filter(|number| number.scale <= max_scale) {
                    Some(number) => Ok((number, false)),
                    None => Decimal::parse(text.trim_ascii(), max_scale),
                }
            }
        }
    }

    /// The fast path for numbers such as `-12.50`, which each operator reads from its operands.
    fn parse_short(text: &[u8]) -> Option<Decimal> {
        let (sign, digits) = if let [b'-', rest @ ..] = text { (-1, rest) } else { (1, text) };
        if digits.len() > 18 || !digits.last()?.is_ascii_digit() {
            return None;
        }
        let (mut units, mut scale) = (0_i64, 0);
        for (at, byte) in digits.iter().enumerate() {
            match byte {
                b'0'..=b'9' => units = 10 * units + i64::from(byte - b'0'),
                b'.' if scale == 0 => scale = (digits.len() - at - 1) as u8,
                _ => return None,
            }
        }
        Some(Decimal { units: (sign * units).into(), scale })
    }

    fn parse(text: &[u8], max_scale: u8) -> Result<(Decimal, bool), DecimalError> {
        let unsigned = if let [b'-' | b'+', rest @ ..] = text { rest } else { text };
        let mut parts = unsigned.splitn(2, |byte| matches!(byte, b'e' | b'E'));
        let mut halves = parts.next().unwrap_or_default().splitn(2, |byte| *byte == b'.');
        let [whole, fraction] = [(); 2].map(|()| halves.next().unwrap_or_default());
        let exponent = parts.next().map_or(Some(0), |it| str::from_utf8(it).ok()?.parse().ok());
        let (digits, count) = (|| whole.iter().chain(fraction), whole.len() + fraction.len());
        let is_valid = count > 0 && digits().all(u8::is_ascii_digit);
        let exponent: i32 = exponent.filter(|_| is_valid).ok_or(DecimalError::NotANumber)?;
        let written_scale = fraction.len() as i64 - i64::from(exponent);
        let scale = written_scale.clamp(0, max_scale.into());
        // This many digits remain. Beyond the written ones, they are zeros.
        let kept = count as i64 - (written_scale - scale);
        let zeros = std::iter::repeat_n(&b'0', usize::from(MAX_DIGITS) + 1);
        let mut units =
            digits().chain(zeros).take(kept.max(0) as usize).try_fold(0, |units, digit| {
                (units < 10_i128.pow(37)).then(|| units * 10 + i128::from(digit - b'0'))
            });
        let dropped = || digits().skip(kept.max(0) as usize);
        if kept >= 0 && dropped().next().is_some_and(|digit| *digit >= b'5') {
            units = units.map(|units| units + 1).filter(|units| *units < 10_i128.pow(38));
        }
        let units = units.ok_or(DecimalError::TooLarge)?;
        let units = if text.starts_with(b"-") { -units } else { units };
        Ok((Decimal { units, scale: scale as u8 }, dropped().any(|digit| *digit != b'0')))
    }

    /// Converts `units` of another scale to a type.
    fn rounded(units: I256, scale: u8, to: DecimalType) -> Result<Decimal, DecimalError> {
        let units = match to.scale.checked_sub(scale) {
            Some(0) => Some(units),
            Some(more) => units.checked_mul(power(more)),
            None => Some(divide(units, power(scale - to.scale))),
        };
        let units = units.filter(|units| units.abs() < power(to.precision));
        Ok(Decimal { units: units.ok_or(DecimalError::TooLarge)?.as_i128(), scale: to.scale })
    }

    /// The narrowest type that holds it as it was written.
    pub fn own_type(self) -> DecimalType {
        let digits = self.units.unsigned_abs().checked_ilog10().unwrap_or(0) as u8 + 1;
        DecimalType { precision: digits.max(self.scale), ..DecimalType::widest(self.scale) }
    }

    /// Its digits without the point, as Arrow and Parquet store them.
    pub fn units(self) -> i128 {
        self.units
    }

    #[doc(hidden)]
    pub fn negated(self) -> Decimal {
        Decimal { units: -self.units, ..self }
    }

    fn at_scale(self, scale: u8) -> I256 {
        let units = I256::from_i128(self.units);
        if scale == self.scale { units } else { units * power(scale - self.scale) }
    }

    /// Applies `+`, `-`, `*`, `/` or `%`, or else `abs`, `round`, `ceil`, `floor` or `trunc`, for
    /// which `other` is the number of places. The result is `None` after a division by zero.
    pub fn apply(
        self,
        operation: &[u8],
        other: Decimal,
        scale: u8,
    ) -> Result<Option<Decimal>, DecimalError> {
        let common = self.scale.max(other.scale);
        let (a, b) = (self.at_scale(common), other.at_scale(common));
        let (units, own_scale) = match operation {
            b"+" => (a + b, common),
            b"-" => (a - b, common),
            b"*" => (
                I256::from_i128(self.units) * I256::from_i128(other.units),
                self.scale + other.scale,
            ),
            b"/" | b"%" if other.units == 0 => return Ok(None),
            b"/" => (divide(a.checked_mul(power(scale)).ok_or(DecimalError::TooLarge)?, b), scale),
            b"%" => (a % b, common),
            b"abs" => (a.abs(), common),
            _ => {
                let places = other.units / 10_i128.pow(other.scale.into());
                let dropped = (i128::from(self.scale) - places).clamp(0, (MAX_DIGITS + 1).into());
                let (units, step) = (I256::from_i128(self.units), power(dropped as u8));
                let steps = match operation {
                    b"round" => divide(units, step),
                    b"floor" => units.div_euclid(step),
                    b"ceil" => -(-units).div_euclid(step),
                    _ => units / step,
                };
                (steps * step, self.scale)
            }
        };
        Decimal::rounded(units, own_scale, DecimalType::widest(scale)).map(Some)
    }

    /// The part before the point.
    pub fn to_integer(self) -> Result<i64, DecimalError> {
        (self.units / 10_i128.pow(self.scale.into())).try_into().or(Err(DecimalError::TooLarge))
    }

    /// The integer or real with the same value. If it `may_round`, the nearest real also counts.
    pub fn to_number(self, may_round: bool) -> Option<Scalar<'static>> {
        let is_whole = self.units % 10_i128.pow(self.scale.into()) == 0;
        // A real would round a larger integer.
        let is_wanted =
            |integer: &i64| !may_round || self.scale == 0 || integer.unsigned_abs() > 1 << 53;
        if let Some(integer) = self.to_integer().ok().filter(|it| is_whole && is_wanted(it)) {
            return Some(Scalar::Integer(integer));
        }
        let real = Scalar::Real(self.to_string().parse().ok()?);
        let is_same = || Decimal::read(real, MAX_DIGITS).is_ok_and(|it| it.0.key() == self.key());
        (may_round || is_same()).then_some(real)
    }

    /// Writes its text at the end of the buffer, and returns that part.
    pub fn write(self, buffer: &mut [u8; 41]) -> &[u8] {
        let (mut rest, mut start) = (self.units.unsigned_abs(), buffer.len());
        let point = buffer.len() - usize::from(self.scale);
        while rest > 0 || start >= point {
            if start == point && self.scale > 0 {
                start -= 1;
                buffer[start] = b'.';
            }
            // Dividing 128 bits is a library call.
            let tens = u64::try_from(rest).map_or_else(|_| rest / 10, |rest| (rest / 10).into());
            start -= 1;
            buffer[start] = b'0' + (rest - 10 * tens) as u8;
            rest = tens;
        }
        if self.units < 0 {
            start -= 1;
            buffer[start] = b'-';
        }
        &buffer[start..]
    }

    /// Bytes that sort as the numbers do, and are equal for equal numbers of any scale.
    pub fn key(self) -> [u8; 32] {
        (self.at_scale(MAX_DIGITS) ^ I256::MIN).to_be_bytes()
    }

    /// The number of this scale that has a [`Decimal::key`].
    pub fn from_key(key: [u8; 32], scale: u8) -> Result<Decimal, DecimalError> {
        let units = I256::from_be_bytes(key) ^ I256::MIN;
        Decimal::rounded(units, MAX_DIGITS, DecimalType::widest(scale))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(str::from_utf8(self.write(&mut [0; 41])).or(Err(fmt::Error))?)
    }
}

/// The exact sum of decimals of one type. Only its result can overflow.
#[derive(Clone, Copy, Default)]
// SQLite aligns the state of an aggregate to 8 bytes.
#[repr(Rust, packed(8))]
pub struct DecimalSum {
    units: I256,
    count: i64,
    scale: u8,
}

impl DecimalSum {
    /// Adds a number if `sign` is 1, and removes it if `sign` is -1.
    pub fn update(&mut self, number: Decimal, sign: i8) {
        debug_assert!(self.count == 0 || self.scale == number.scale, "all inputs have one type");
        let units = self.units + I256::from_i128(number.units * i128::from(sign));
        *self = DecimalSum { units, count: self.count + i64::from(sign), scale: number.scale };
    }

    /// The sum or the average; `None` if there are no numbers.
    pub fn result(self, is_average: bool) -> Option<Result<Decimal, DecimalError>> {
        let DecimalSum { units, count, scale } = self;
        let wanted = if is_average { scale.max(QUOTIENT_SCALE) } else { scale };
        let divisor = if is_average { count } else { 1 };
        (count > 0).then(|| {
            let units = divide(units * power(wanted - scale), I256::from_i64(divisor));
            Decimal::rounded(units, wanted, DecimalType::widest(wanted))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::DecimalError::*;
    use super::*;

    fn number(text: &str) -> Decimal {
        Decimal::of(Scalar::Text(text.as_bytes()), 0).unwrap()
    }

    /// Every notation converts exactly or rounds half away from zero, and nothing else converts.
    #[test]
    fn values_convert_round_or_fail() {
        let to = DecimalType::new(5, 2).unwrap();
        for (text, exact, rounded) in [
            (" -1.5 ", Ok("-1.50"), Ok("-1.50")),
            ("+.5e1", Ok("5.00"), Ok("5.00")),
            ("12e-2", Ok("0.12"), Ok("0.12")),
            ("7.", Ok("7.00"), Ok("7.00")),
            ("0e2000000000", Ok("0.00"), Ok("0.00")),
            ("1.0000000000000000000000000000000000000000000", Ok("1.00"), Ok("1.00")),
            ("-0.005", Err(TooPrecise), Ok("-0.01")),
            ("-0.004", Err(TooPrecise), Ok("0.00")),
            ("9e-4", Err(TooPrecise), Ok("0.00")),
            ("999.995", Err(TooPrecise), Err(TooLarge)),
            ("1e3", Err(TooLarge), Err(TooLarge)),
            ("1e2000000000", Err(TooLarge), Err(TooLarge)),
        ] {
            let convert = |may_round| to.convert(Scalar::Text(text.as_bytes()), may_round);
            assert_eq!(convert(false).map(|it| it.to_string()), exact.map(String::from), "{text}");
            assert_eq!(convert(true).map(|it| it.to_string()), rounded.map(String::from), "{text}");
        }
        for text in ["", "-", ".", "1e", "e1", "1,5", "1.2.3", "--1", "NaN", "0x1"] {
            assert_eq!(to.convert(Scalar::Text(text.as_bytes()), true), Err(NotANumber), "{text}");
        }
        let long = Scalar::Real(12_345_678_901_234_567.0);
        assert_eq!(DecimalType::widest(2).convert(long, true), Err(Inexact));
    }

    /// Intermediate results may exceed 38 digits, but the result may not.
    #[test]
    fn operations_are_exact_or_overflow() {
        let (most, tiny) = ("9".repeat(38), format!("0.{}1", "0".repeat(37)));
        for (a, operation, b, scale, expected) in [
            ("0.1", "+", "0.20", 2, Ok("0.30")),
            ("-2", "/", "3", 4, Ok("-0.6667")),
            ("-7.5", "%", "2", 1, Ok("-1.5")),
            ("-1.25", "round", "1", 1, Ok("-1.3")),
            ("150", "round", "-2", 0, Ok("200")),
            ("150", "round", "-99", 0, Ok("0")),
            ("-1.25", "floor", "0", 0, Ok("-2")),
            ("-1.25", "ceil", "0", 0, Ok("-1")),
            ("1.99", "trunc", "0", 0, Ok("1")),
            ("0", "-", "0", 0, Ok("0")),
            ("-.5", "-", "999999999999999999", 1, Ok("-999999999999999999.5")),
            (&tiny, "*", "-1", 38, Ok(&*format!("-{tiny}"))),
            (&most, "*", &tiny, 2, Ok("1.00")),
            (&most, "/", &most, 16, Ok("1.0000000000000000")),
            (&most, "+", "1", 0, Err(TooLarge)),
            (&most, "*", &most, 0, Err(TooLarge)),
            (&most, "/", &tiny, 38, Err(TooLarge)),
        ] {
            let result = number(a).apply(operation.as_bytes(), number(b), scale);
            let result = result.map(|it| it.unwrap().to_string());
            assert_eq!(result, expected.map(String::from), "{a} {operation} {b}");
        }
        let sorted = [&format!("-{most}"), "-10", "-9.99", "0", &tiny, "9.99", "10", &most];
        assert!(sorted.map(|text| number(text).key()).is_sorted_by(|a, b| a < b));
        assert_eq!(Decimal::from_key(number("-1.5").key(), 2), Ok(number("-1.50")));
    }
}
