import com.kimberlite.*;

import java.util.List;

/** Released constructors and record patterns still compile. */
class Shapes {
    static long lastComponent(Object value) {
        return switch (value) {
            case ExpireResult(var a, var b, var c, var d, var e, var f, var g, long deleted) ->
                    deleted;
            case ProvenEvent(
                            var a, var b, var c, var d, var e, var f, var g, var h, var i,
                            var j, var k, var l, var m, var n, var o, var p, var q, long others) ->
                    others;
            // The generator guards the other generated records. These are written by hand.
            case AppendKey(var producer, long sequence) -> sequence;
            case AppendResult(var first, var count, var time, long position) -> position;
            case Column(var name, String type) -> type.length();
            case Place(var position, StreamId(var id), long offset) -> offset;
            case ReaderInfo(var name, var owner, var place, var events, var lag, boolean active) ->
                    active ? 1 : 0;
            case StreamOffset(var stream, long offset) -> offset;
            case SubjectCondition(var subject, var since, StreamId stream) -> stream.value();
            case TransactResult(var offsets, var time, long position) -> position;
            default -> throw new AssertionError(value);
        };
    }

    public static void main(String[] arguments) {
        var id = new StreamId(1);
        var data = new byte[0];
        var expired = new ExpireResult(1, 2, 3, List.of(), true, List.of(), 4, 5);
        var proven =
                new ProvenEvent(
                        1, id, "s", 2, 3, data, "", "", "", "", "", "", "", "", true, 4, 5, 6);
        if (lastComponent(expired) != 5 || lastComponent(proven) != 6) {
            throw new AssertionError("a component has moved");
        }
        System.out.println("the shapes are unchanged");
    }
}
