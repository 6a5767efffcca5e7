-- The headers of work queue items. dispatch.ReadHeader is the reference for this file.

local function padded(digits, width) return sub('0000000000000000000', 1, width > #digits and width - #digits or 0) .. digits end

-- header_text returns the text before the field "value" of the item that starts at an offset in its row, or nil if the item
-- has an unusual layout.
local function header_text(row, at)
	local split = find(row, '^{"write":"', at) and find(row, ',"value":', at, true)
	return split and sub(row, at, split - 1)
end

local function header_field(text, start)
	local _, last = find(text, start, 1, true)
	return last and match(text, '^[^,]+', last + 1)
end

-- priority_key returns text that sorts higher priorities first. A Lua number cannot represent every int64.
local function priority_key(field)
	local sign, digits = match(field, '^([+-]?)0*([1-9]%d*)$')
	if not digits or #digits > 19 then return 'b' end
	digits = padded(digits, 19)
	if sign == '-' then return digits <= '9223372036854775808' and 'c' .. digits or 'b' end
	if digits > '9223372036854775807' then return 'b' end
	return format('a%06d%06d%07d', 999999 - sub(digits, 1, 6), 999999 - sub(digits, 7, 12), 9999999 - sub(digits, 13))
end

-- due_key returns a time in the format dueLayout of items.go, or nil if the field is not a valid time in UTC.
local function due_key(field)
	local year, month, day, hour, minute, second, fraction = match(field, '^"(%d%d%d%d)%-(%d%d)%-(%d%d)T(%d%d?):([0-5]%d):([0-5]%d)(.*)Z"$')
	if not year or fraction ~= '' and not find(fraction, '^%.%d+$') then return nil end
	local leap = year % 4 == 0 and (year % 100 ~= 0 or year % 400 == 0)
	local days = ({31, leap and 29 or 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31})[tonumber(month)]
	if not days or day == '00' or tonumber(day) > days or tonumber(hour) > 23 then return nil end
	return year .. month .. day .. padded(hour, 2) .. minute .. second .. '.' .. sub(sub(fraction, 2) .. '000000000', 1, 9)
end

-- default_rank returns the rank of an item that has neither a priority nor the field "first".
local function default_rank(version) return 'b' .. sub('000000000000000', #version) .. version end

-- read_header returns an item's rank, which sorts in delivery order, its due time or nil, and whether it is dead.
local function read_header(text, version)
	if not text then return default_rank(version) end
	local priority, first, due = header_field(text, ',"priority":'), header_field(text, ',"first":'), header_field(text, ',"due":')
	local position = first and match(first, '^0*([1-9]%d*)$')
	if not position or tonumber(position) >= 2 ^ 51 then position = version end
	local _, dead = find(text, ',"dead":"', 1, true)
	return (priority and priority_key(priority) or 'b') .. padded(position, 16), due and due_key(due),
		dead and find(text, '^[^"]', dead + 1)
end
