package flightsql

import (
	"errors"

	"github.com/apache/arrow-go/v18/arrow"
	fs "github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// sqlInfo describes the server. The JDBC driver throws an exception for any value that is missing. The int32 values are
// enumerations and bit masks from FlightSql.proto.
var sqlInfo = []struct {
	value any
	ids   []fs.SqlInfo
}{
	{"Herringbone", []fs.SqlInfo{fs.SqlInfoFlightSqlServerName}},
	{arrow.PkgVersion, []fs.SqlInfo{fs.SqlInfoFlightSqlServerArrowVersion}},
	{`"`, []fs.SqlInfo{fs.SqlInfoIdentifierQuoteChar}},
	{`\`, []fs.SqlInfo{fs.SqlInfoSearchStringEscape}},
	{"$", []fs.SqlInfo{fs.SqlInfoExtraNameChars}},
	{"schema", []fs.SqlInfo{fs.SqlInfoSchemaTerm}},
	{"procedure", []fs.SqlInfo{fs.SqlInfoProcedureTerm}},
	{"catalog", []fs.SqlInfo{fs.SqlInfoCatalogTerm}},
	{[]string{"ANTI", "ASOF", "ILIKE", "LAMBDA", "LIMIT", "OFFSET", "PIVOT", "QUALIFY", "SEMI", "SHOW", "SUMMARIZE", "UNPIVOT"}, []fs.SqlInfo{fs.SqlInfoKeywords}},
	// JDBC's {fn …} syntax and CONVERT are not supported.
	{[]string{}, []fs.SqlInfo{fs.SqlInfoNumericFunctions, fs.SqlInfoStringFunctions, fs.SqlInfoSystemFunctions, fs.SqlInfoDateTimeFunctions}},
	{map[int32][]int32{}, []fs.SqlInfo{fs.SqlInfoSupportsConvert}},
	{true, []fs.SqlInfo{
		fs.SqlInfoFlightSqlServerReadOnly, fs.SqlInfoFlightSqlServerSql, fs.SqlInfoAllTablesAreASelectable, fs.SqlInfoSupportsColumnAliasing,
		fs.SqlInfoNullPlusNullIsNull, fs.SqlInfoSupportsTableCorrelationNames, fs.SqlInfoSupportsExpressionsInOrderBy, fs.SqlInfoSupportsOrderByUnrelated,
		fs.SqlInfoSupportsLikeEscapeClause, fs.SqlInfoCatalogAtStart, fs.SqlInfoCorrelatedSubqueriesSupported,
	}},
	{false, []fs.SqlInfo{
		fs.SqlInfoFlightSqlServerSubstrait, fs.SqlInfoDDLCatalog, fs.SqlInfoDDLSchema, fs.SqlInfoDDLTable, fs.SqlInfoSupportsDifferentTableCorrelationNames,
		fs.SqlInfoSupportsNonNullableColumns, fs.SqlInfoSupportsIntegrityEnhancementFacility, fs.SqlInfoSelectForUpdateSupported,
		fs.SqlInfoStoredProceduresSupported, fs.SqlInfoMaxRowSizeIncludesBlobs, fs.SqlInfoTransactionsSupported, fs.SqlInfoDataDefinitionCausesTransactionCommit,
		fs.SqlInfoDataDefinitionsInTransactionsIgnored, fs.SqlInfoBatchUpdatesSupported, fs.SqlInfoSavePointsSupported, fs.SqlInfoNamedParametersSupported,
		fs.SqlInfoLocatorsUpdateCopy, fs.SqlInfoStoredFunctionsUsingCallSyntaxSupported,
	}},
	{int32(0), []fs.SqlInfo{ // None.
		fs.SqlInfoFlightSqlServerTransaction, fs.SqlInfoSchemasSupportedActions, fs.SqlInfoCatalogsSupportedActions, fs.SqlInfoSupportedPositionedCommands,
		fs.SqlInfoSupportedTransactionsIsolationlevels,
	}},
	{int32(1), []fs.SqlInfo{fs.SqlInfoIdentifierCase, fs.SqlInfoQuotedIdentifierCase}},     // Case-insensitive.
	{int32(3), []fs.SqlInfo{fs.SqlInfoNullOrdering}},                                       // At the end.
	{int32(0b1), []fs.SqlInfo{fs.SqlInfoSupportedGrammar, fs.SqlInfoANSI92SupportedLevel}}, // The lowest level.
	{int32(0b10), []fs.SqlInfo{fs.SqlInfoSupportedResultSetTypes}},                         // Forward only.
	{int32(0b11), []fs.SqlInfo{fs.SqlInfoSupportedGroupBy, fs.SqlInfoSupportedUnions}},     // All forms.
	{int32(0b110), []fs.SqlInfo{fs.SqlInfoOuterJoinsSupportLevel}},                         // Limited and full.
	{int32(0b1111), []fs.SqlInfo{fs.SqlInfoSupportedSubqueries}},                           // All forms.
	{int64(0), []fs.SqlInfo{ // No fixed limit, and no isolation level.
		fs.SqlInfoMaxBinaryLiteralLen, fs.SqlInfoMaxCharLiteralLen, fs.SqlInfoMaxColumnNameLen, fs.SqlInfoMaxColumnsInGroupBy, fs.SqlInfoMaxColumnsInIndex,
		fs.SqlInfoMaxColumnsInOrderBy, fs.SqlInfoMaxColumnsInSelect, fs.SqlInfoMaxColumnsInTable, fs.SqlInfoMaxConnections, fs.SqlInfoMaxCursorNameLen,
		fs.SqlInfoMaxIndexLen, fs.SqlInfoDBSchemaNameLen, fs.SqlInfoMaxProcedureNameLen, fs.SqlInfoMaxCatalogNameLen, fs.SqlInfoMaxRowSize,
		fs.SqlInfoMaxStatementLen, fs.SqlInfoMaxStatements, fs.SqlInfoMaxTableNameLen, fs.SqlInfoMaxTablesInSelect, fs.SqlInfoMaxUsernameLen,
		fs.SqlInfoDefaultTransactionIsolation,
	}},
}

func newCommands(version string) (*commands, error) {
	c := &commands{}
	c.Alloc = memory.DefaultAllocator
	err := c.RegisterSqlInfo(fs.SqlInfoFlightSqlServerVersion, version)
	for _, group := range sqlInfo {
		for _, id := range group.ids {
			err = errors.Join(err, c.RegisterSqlInfo(id, group.value))
		}
	}
	return c, err
}
