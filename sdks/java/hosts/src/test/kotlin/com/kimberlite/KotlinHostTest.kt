package com.kimberlite

import com.fasterxml.jackson.annotation.JsonCreator
import com.fasterxml.jackson.annotation.JsonFormat
import com.fasterxml.jackson.annotation.JsonProperty
import com.kimberlite.OptionalFieldCases.failsAt
import com.kimberlite.OptionalFieldCases.recode
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertThrows
import org.junit.jupiter.api.Test

/** Kotlin's declarations decide which keys may be missing, and its compiler selects overloads. */
class KotlinHostTest {
    data class Payer(val name: String, val share: Int, val phone: String?, val rank: Int = 1)

    data class Billed(
        val patient: String,
        val debt: Long,
        val insured: Boolean,
        val payer: Payer,
        val others: List<Payer>,
        val note: String? = null,
        val discount: Int?,
        val currency: String = "EUR",
        val reminders: Int = 3,
        val priority: Int? = 5,
    )

    private inline fun <reified T> reads(expected: String, json: String) =
        assertEquals(expected, recode(Mappers.MODULES, T::class.java, json))

    private inline fun <reified T> fails(field: String, json: String) =
        failsAt(field, Mappers.MODULES, T::class.java, json)

    /** Data classes give the results that all SDKs share. */
    @Test
    fun passesTheSharedCases() = OptionalFieldCases.run(Mappers.MODULES, Billed::class.java, false)

    data class Zeros(val fee: Long = 0, val isPaid: Boolean = false)

    class Body(val debt: Long) {
        lateinit var patient: String
        var note: String? = null
        var fee = 0
    }

    /** A default of zero counts, and so does the initializer of a property in the body. */
    @Test
    fun readsEveryDefault() {
        reads<Zeros>("""{"fee":0,"isPaid":false}""", "{}")
        reads<Body>(
            """{"debt":1,"patient":"p","note":null,"fee":0}""",
            """{"debt":1,"patient":"p"}""",
        )
        fails<Body>("patient", """{"debt":1}""")
        fails<Body>("debt", """{"patient":"SECRET"}""")
    }

    @JvmInline value class Mrn(val text: String)

    data class Admitted(val mrn: Mrn, val bed: Int, val note: String? = null, val floor: Int = 2)

    class Created private constructor(val debt: Long, val fee: Long) {
        companion object {
            @JvmStatic @JsonCreator fun of(debt: Long, fee: Long = 2) = Created(debt, fee)
        }
    }

    /** Value classes and factories change the signatures that the JVM sees. */
    @Test
    fun findsOtherCreators() {
        reads<Admitted>("""{"mrn":"m","bed":1,"note":null,"floor":2}""", """{"mrn":"m","bed":1}""")
        fails<Admitted>("bed", """{"mrn":"SECRET"}""")
        reads<Created>("""{"debt":1,"fee":2}""", """{"debt":1}""")
        fails<Created>("debt", """{"fee":1}""")
    }

    @JsonFormat(shape = JsonFormat.Shape.ARRAY)
    data class Tuple(val patient: String, val debt: Long, val note: String?, val rank: Int = 1)

    /** The last elements of an array are optional by the same rule as keys. */
    @Test
    fun checksClassesStoredAsArrays() {
        reads<Tuple>("""["p",2,null,1]""", """["p",2]""")
        fails<Tuple>("debt", """["SECRET"]""")
    }

    data class Box<T>(val item: T, val spare: T? = null, val all: List<T> = listOf())

    data class Tagged(
        val tags: List<String> = listOf(),
        val codes: Set<Int> = setOf(),
        val rooms: Map<String, List<String>?> = mapOf(),
        val payers: Array<Payer>? = null,
        val pair: Pair<String, Int?>? = null,
        val box: Box<String>? = null,
        val inner: List<Tagged> = listOf(),
    ) {
        var late: MutableList<String> = mutableListOf()
    }

    /** A type argument without a question mark forbids null, at any depth. */
    @Test
    fun rejectsNullElements() {
        fails<Tagged>("tags[1]", """{"tags":["SECRET",null]}""")
        fails<Tagged>("codes[0]", """{"codes":[null]}""")
        fails<Tagged>("rooms[*][0]", """{"rooms":{"SECRET":[null]}}""")
        fails<Tagged>("payers[0]", """{"payers":[null]}""")
        fails<Tagged>("pair.first", """{"pair":{"first":null,"second":1}}""")
        fails<Tagged>("box.item", """{"box":{"item":null}}""")
        fails<Tagged>("box.all[0]", """{"box":{"item":"SECRET","all":[null]}}""")
        fails<Tagged>("inner[0].tags[0]", """{"inner":[{"tags":[null]}]}""")
        fails<Tagged>("late[0]", """{"late":[null]}""")
    }

    data class Sparse(val tags: List<String?>, val rooms: Map<String, *>, val box: Box<String?>)

    @Test
    fun acceptsNullableElements() {
        val box = """{"item":null,"spare":null,"all":[null]}"""
        val json = """{"tags":[null],"rooms":{"a":null},"box":$box}"""
        reads<Sparse>(json, json)
    }

    /** Has the signature of MockK's matcher. */
    private inline fun <reified T : Any> any(): T = StreamId(0) as T

    /** Matchers and references select the overload for ids, and a string the one for names. */
    @Test
    fun selectsOverloads() =
        KimberliteClient.connect("memory:").use { client ->
            val stream = client.createStream("visits", DataClass.PHI)
            val verify = client::verify
            assertEquals(0, verify(stream).count())
            assertEquals(0, client.verify("visits").count())
            assertEquals(0, listOf("visits").map(client::verify).single().count())
            assertThrows(KimberliteException::class.java) { client.verify(any()) }
            assertThrows(NullPointerException::class.java) { client.deleteStream(null, null) }
            Unit
        }

    class Annotated
    @JsonCreator
    constructor(
        @param:JsonProperty("debt") val debt: Long,
        @param:JsonProperty("fee") val fee: Long = 5,
    )

    /** A mapper without the Kotlin module would pass zero instead of the default. */
    @Test
    fun needsTheKotlinModule() {
        reads<Annotated>("""{"debt":1,"fee":5}""", """{"debt":1}""")
        failsAt("fee", Mappers.PLAIN, Annotated::class.java, """{"debt":1}""")
    }
}
