import org.apache.flink.api.common.accumulators.LongCounter;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichFlatMapFunction;
import org.apache.flink.api.java.tuple.Tuple;
import org.apache.flink.util.Collector;

/** Counts rows and adds their hashes up, as integration-tests/benchmarks/nexmark/digest.rs does. The job's accumulators have the results. */
class Digest<T extends Tuple> extends RichFlatMapFunction<T, Long> {
  private static final long START = 0x243F6A8885A308D3L, FINAL = 0xD6E8FEB86659FD93L;

  private final LongCounter results = new LongCounter(), digest = new LongCounter();

  public void open(OpenContext context) {
    getRuntimeContext().addAccumulator("results", results);
    getRuntimeContext().addAccumulator("digest", digest);
  }

  public void flatMap(T row, Collector<Long> nothing) {
    long hash = START;
    for (int field = 0; field < row.getArity(); field++) hash = fold(hash ^ row.<Long>getField(field), Bids.GOLDEN);
    results.add(1L);
    digest.add(fold(hash, FINAL));
  }

  /** Java 17 multiplies only signed numbers to 128 bits. */
  private static long fold(long a, long b) {
    long high = Math.multiplyHigh(a, b) + ((a >> 63) & b) + ((b >> 63) & a);
    return (a * b) ^ high;
  }
}
