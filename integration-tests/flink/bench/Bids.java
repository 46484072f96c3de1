/** The fields of the bids that integration-tests/benchmarks/nexmark/generator.rs makes with the seed 0, by the number of their event. */
class Bids {
  static final long GOLDEN = 0x9E3779B97F4A7C15L;
  private static final long ROUND = 50, FIRST_ID = 1000, HOT_STEP = 100, OFFSET = scramble(0);
  private static final long[] PRICES = new long[4096];

  static {
    for (int i = 0; i < PRICES.length; i++) PRICES[i] = (long) (Math.pow(10, i / 4096.0 * 6) * 100);
  }

  /** Each round of events begins with a person and three auctions. */
  static boolean isBid(long number) {
    return number % ROUND > 3;
  }

  static long auction(long number) {
    return pick(number / ROUND * 3 + 2, 100, first(number), 1);
  }

  static long bidder(long number) {
    return pick(number / ROUND, 1000, second(number), 3);
  }

  static long price(long number) {
    return PRICES[(int) (second(number) >>> 8) & 4095];
  }

  static long time(long number) {
    return number / Events.STRIPE;
  }

  /** Returns the hot id, or else one of the last `active` ones. */
  private static long pick(long last, long active, long random, long hotBits) {
    if ((random & hotBits) != 0) return last / HOT_STEP * HOT_STEP + FIRST_ID;
    long choices = Math.min(last + 1, active);
    return last + 1 - choices + (((random >>> 32) * choices) >>> 32) + FIRST_ID;
  }

  private static long first(long number) {
    return scramble(number + OFFSET);
  }

  private static long second(long number) {
    return Long.rotateLeft(first(number), 23) * GOLDEN;
  }

  private static long scramble(long x) {
    long z = (x + 1) * GOLDEN;
    z = (z ^ (z >>> 30)) * 0xBF58476D1CE4E5B9L;
    z = (z ^ (z >>> 27)) * 0x94D049BB133111EBL;
    return z ^ (z >>> 31);
  }
}
