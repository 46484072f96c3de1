//! Sums of integers and decimals that neither round nor overflow, for spreads and for sums beyond 128 bits.
//!
//! Checkpoints contain them as a list of decimals: the count, two limbs of the sum, and four of the sum of squares if that is
//! needed. A row adds at most 64 bits to a limb, the lowest first, so no limb ever carries into the next.

use super::Call;
use crate::functions::aggregates::Aggregate;
use crate::row::Value;
use crate::row::decimal::{self, Digits};
use arrow::datatypes::i256;
use num_bigint::{BigInt, Sign};

const LIMB_BITS: u32 = 64;

/// The number of values before the limbs of the squares, and of all values.
const WITHOUT_SQUARES: usize = 3;
const WITH_SQUARES: usize = 7;

/// Returns the sums of a spread without rows.
pub fn empty() -> Vec<Value> {
    vec![Value::decimal(0); WITH_SQUARES]
}

pub fn from_sum(count: i64, sum: i128) -> Vec<Value> {
    let [low, high] = limbs_of(sum);
    [count.into(), low, high].map(Value::decimal).into()
}

fn limbs_of(number: i128) -> [i128; 2] {
    [(number as u64).into(), number >> LIMB_BITS]
}

/// Adds the digits of a number with the `weight` 1, or takes them back with -1.
pub fn add(sums: &mut [Value], digits: i128, weight: i64) {
    let wide = i256::from_i128(digits);
    let (low, high) = wide.wrapping_mul(wide).to_parts();
    let squares = [low, high.cast_unsigned()]
        .map(|half| [half as u64, (half >> LIMB_BITS) as u64].map(i128::from));

    let limbs = [1].into_iter().chain(limbs_of(digits)).chain(squares.into_iter().flatten());
    add_limbs(sums, limbs.map(|limb| limb * i128::from(weight)));
}

pub fn merge<'a>(sums: &mut [Value], others: impl Iterator<Item = &'a Value>) {
    add_limbs(sums, others.map(Value::digits));
}

fn add_limbs(sums: &mut [Value], limbs: impl Iterator<Item = i128>) {
    for (sum, limb) in sums.iter_mut().zip(limbs) {
        if let Value::Decimal(sum) = sum {
            **sum += limb;
        }
    }
}

/// Returns the result of a call. As in Flink, an integer is cut off and a decimal is rounded.
pub fn result<'a>(call: &Call, sums: impl Iterator<Item = &'a Value>) -> Value {
    let mut limbs = [0; WITH_SQUARES];
    limbs.iter_mut().zip(sums).for_each(|(limb, sum)| *limb = sum.digits());
    let join = |limbs: &[i128]| {
        limbs.iter().rfold(BigInt::ZERO, |higher, limb| (higher << LIMB_BITS) + limb)
    };
    let (count, sum) = (limbs[0], join(&limbs[1..WITHOUT_SQUARES]));

    let is_sample = matches!(call.function, Aggregate::Spread { is_sample: true, .. });
    if count <= is_sample.into() {
        return Value::Null;
    }

    // Twice the result is computed, so that its last bit tells how to round.
    let [from, to] = [&call.argument_type, &call.result_type]
        .map(|exact| BigInt::from(10).pow(Digits::of(exact).scale as u32));
    let doubled: BigInt = match call.function {
        Aggregate::Spread { is_root, .. } => {
            // Taking back a row that was never added can make it negative.
            let spread = (join(&limbs[WITHOUT_SQUARES..]) * count - &sum * &sum).max(BigInt::ZERO);
            let divisor = &from * &from * count * (count - i128::from(is_sample));
            if is_root {
                (spread * &to * &to * 4_u8 / divisor).sqrt()
            } else {
                spread * to * 2_u8 / divisor
            }
        }
        Aggregate::Average => sum * to * 2_u8 / (from * count),
        _ => sum * 2_u8,
    };

    let is_integer = call.result_type.is_integer();
    let half = if is_integer {
        0
    } else if doubled.sign() == Sign::Minus {
        -1
    } else {
        1
    };
    let digits = i128::try_from((doubled + half) / 2_u8).unwrap_or(i128::MAX);
    let integer = is_integer.then(|| decimal::fit(Some(digits), &call.result_type).ok());
    integer.flatten().unwrap_or_else(|| Value::decimal(digits))
}
